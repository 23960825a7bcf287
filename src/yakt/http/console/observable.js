// A value that screens follow.

/**
 * @template T
 * @param {T} first
 */
export function observable(first) {
  let now = first;
  /** @type {Set<(now: T) => void>} */
  const listeners = new Set();
  return {
    get now() {
      return now;
    },
    /** @param {(now: T) => void} listener */
    listen(listener) {
      listeners.add(listener);
      listener(now);
      return () => {
        listeners.delete(listener);
      };
    },
    /** @param {Partial<T>} changes */
    update(changes) {
      now = { ...now, ...changes };
      for (const listener of listeners) {
        listener(now);
      }
    },
  };
}
