// A form field for arbitrary bytes, with a choice of encoding.
import {choice, textArea} from "./dom.js";
import {base64Of, fromBase64, nameOf, textOf, toBase64, visible} from "./text.js";

// Null if a text area would hide or change some bytes. For example, it converts CR to LF.
function editableText(base64) {
  const text = textOf(fromBase64(base64));
  return text !== null && visible(text) === text ? text : null;
}

function checkedBase64(text) {
  try {
    return btoa(atob(text));
  } catch {
    throw new Error("The value is not valid base64.");
  }
}

// `show` converts from base64, and `read` to it.
const ENCODINGS = {
  text: {label: "text", show: editableText, read: text => toBase64(new TextEncoder().encode(text))},
  escaped: {label: "text with \\xff escapes", show: base64 => nameOf(fromBase64(base64)), read: base64Of},
  base64: {label: "base64", show: base64 => base64, read: checkedBase64},
};

// Changing the encoding converts the initial value, but not text that the user has entered.
export function bytesField(label, base64 = "") {
  const usable = Object.entries(ENCODINGS).filter(([, encoding]) => encoding.show(base64) !== null);
  let shown = usable[0][1].show(base64);
  const area = textArea(label, "value", shown, {rows: 7}), input = area.lastChild;
  const select = choice("Encoding", "encoding", usable.map(([name, encoding]) => [name, encoding.label]));
  select.classList.add("narrow");
  select.onchange = event => {
    if (input.value === shown) input.value = shown = ENCODINGS[event.target.value].show(base64);
  };
  return [area, select];
}

// Returns the field's bytes as base64, given the values of its form.
export const readBytes = ({value, encoding = "text"}) => ENCODINGS[encoding].read(value);
