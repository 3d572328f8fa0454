// Elements are built only here. Strings become text nodes and are never parsed as HTML.

const svgTags = new Set(["svg", "path"]);

const nodesOf = (children) =>
  children.flat(Infinity).filter((c) => c || c === 0).map((c) => (c instanceof Node ? c : new Text(c)));

// h("tag.class", optional attributes, ...children) creates an element.
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = svgTags.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  element.classList.add(...classes.filter(Boolean));
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element[name] = value;
    else if (value !== false && value !== undefined) setAttribute(element, name, value);
  }
  element.append(...nodesOf(children));
  return element;
}

function setAttribute(element, name, value) {
  if (name === "style") element.style.cssText = value; // the security policy forbids the attribute
  else element.setAttribute(name, value);
}

// patch updates children in place, so that focus, typing and selection survive a refresh.
export function patch(parent, ...children) {
  const wanted = nodesOf(children);
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
  wanted.forEach((next, i) => {
    const old = parent.childNodes[i];
    if (!old) parent.append(next);
    else if (old.nodeName !== next.nodeName || old.defaultValue !== next.defaultValue) old.replaceWith(next);
    else if (old instanceof Element) patchElement(old, next);
    else if (old.data !== next.data) old.data = next.data;
  });
}

function patchElement(old, next) {
  for (const name of old.getAttributeNames()) if (!next.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value) setAttribute(old, name, value);
  old.onclick = next.onclick;
  old.onsubmit = next.onsubmit;
  patch(old, [...next.childNodes]);
}
