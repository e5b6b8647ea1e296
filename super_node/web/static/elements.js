// Builds what the pages show. Every text becomes a text node, never markup: strangers choose their names.

import { root } from "./site.js";

/** A new HTML element. Attributes that are null or false are left out, and so are such children. */
export function element(name, attributes = {}, ...children) {
  return fill(document.createElement(name), attributes, children);
}

/** The same for SVG. */
export function shape(name, attributes = {}, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", name), attributes, children);
}

function fill(node, attributes, children) {
  const given = (value) => value !== null && value !== undefined && value !== false;
  for (const [name, value] of Object.entries(attributes)) if (given(value)) node.setAttribute(name, value);
  node.append(...children.flat(Infinity).filter(given));
  return node;
}

/**
 * Makes the element with this id show exactly these children. Nodes that are there already are changed, not
 * replaced: the keyboard's focus and selected text stay, and a screen reader hears only what is new.
 */
export function show(id, ...children) {
  const shown = document.getElementById(id);
  match(shown, fill(shown.cloneNode(false), {}, children));
}

function match(shown, wanted) {
  if (shown.nodeType === Node.TEXT_NODE) {
    if (shown.data !== wanted.data) shown.data = wanted.data;
    return;
  }
  for (const { name } of [...shown.attributes]) if (!wanted.hasAttribute(name)) shown.removeAttribute(name);
  for (const { name, value } of wanted.attributes) {
    if (shown.getAttribute(name) !== value) shown.setAttribute(name, value);
  }
  const before = [...shown.childNodes];
  const after = [...wanted.childNodes];
  after.forEach((child, n) => {
    if (n >= before.length) shown.append(child);
    else if (before[n].nodeName === child.nodeName) match(before[n], child);
    else before[n].replaceWith(child);
  });
  before.slice(after.length).forEach((child) => child.remove());
}

/** A link to a follower's page. */
export function followerLink(id, name = id) {
  return element("a", { href: `${root}/f/${encodeURIComponent(id)}` }, name);
}
