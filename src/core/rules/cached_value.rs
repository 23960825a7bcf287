//! A value that decisions compute and the next ones can reuse. It depends only on the image and the settings,
//! so it can be dropped at any time.

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

/// A value with the key that it was computed for.
pub struct CachedValue<K, T>(RefCell<Option<(K, Arc<T>)>>);

impl<K: PartialEq, T> CachedValue<K, T> {
    /// The value for this key, computed unless it is cached.
    pub(crate) fn get(&self, key: K, compute: impl FnOnce() -> T) -> Arc<T> {
        if let Some((cached_key, value)) = &*self.0.borrow()
            && *cached_key == key
        {
            return Arc::clone(value);
        }
        let value = Arc::new(compute());
        *self.0.borrow_mut() = Some((key, Arc::clone(&value)));
        value
    }

    /// Drops the value.
    pub(crate) fn clear(&self) {
        self.0.take();
    }
}

impl<K, T> Default for CachedValue<K, T> {
    fn default() -> Self {
        Self(RefCell::default())
    }
}

/// A clone begins empty.
impl<K, T> Clone for CachedValue<K, T> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl<K, T> fmt::Debug for CachedValue<K, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Memo")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_computed_once_per_key() {
        let cache = CachedValue::default();
        for (key, computed_value, expected) in [(1, 10, 10), (1, 20, 10), (2, 30, 30), (1, 40, 40)]
        {
            assert_eq!(*cache.get(key, || computed_value), expected);
        }
        assert_eq!(*cache.clone().get(1, || 50), 50);
    }
}
