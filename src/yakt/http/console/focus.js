// Keeps the place of a keyboard's user when the element with the focus disappears, as a button that shows more does.

/** The browser would give the focus to the whole page. The nearest element that remains gets it instead. */
export function keepFocus() {
  /** @type {EventTarget[]} */
  let ancestors = [];
  addEventListener("focusin", (event) => {
    ancestors = event.composedPath();
  });
  const restore = () => {
    const nearest = ancestors.find((it) => it instanceof HTMLElement && it.isConnected);
    if (document.activeElement !== document.body || nearest === ancestors[0] || !(nearest instanceof HTMLElement))
      return;
    if (nearest === document.body) return;
    nearest.tabIndex = -1;
    nearest.focus({ preventScroll: true });
  };
  new MutationObserver(restore).observe(document.body, { subtree: true, childList: true });
}
