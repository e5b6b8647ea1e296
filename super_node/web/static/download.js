// A browser stays on a page whose form returns a file. This goes on to the next step once the file has arrived.

const form = document.querySelector("form[data-next]");

form?.addEventListener("submit", () => {
  const timer = setInterval(() => {
    if (!document.cookie.includes(`downloaded=${form.elements.form_id.value}`)) return;
    clearInterval(timer);
    // Leaving at once could cancel a download that the browser has not taken over yet.
    setTimeout(() => location.assign(form.dataset.next), 1000);
  }, 200);
}, { once: true });

// On a fast network, both clicks of a double click would save the file.
let submittedAt = -Infinity;
form?.addEventListener("submit", (event) => {
  if (event.timeStamp - submittedAt < 2000) event.preventDefault();
  else submittedAt = event.timeStamp;
});
