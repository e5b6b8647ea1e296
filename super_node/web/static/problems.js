// The cluster's open problems, in the header of a page.

import { element, show } from "./elements.js";
import { time } from "./words.js";

const withCode = (text) => text.split("`").map((part, n) => n % 2 ? element("code", {}, part) : part);

/** Lists each problem with its start and its fix. */
export function drawProblems(problems) {
  show("problems", problems.map(({ since, text, fix }) =>
    element("li", {}, element("strong", {}, withCode(text)), ` (since ${time(since)})`, element("p", {}, withCode(fix), "."))));
}
