//! Reads and writes that fail when they make no progress, however long they take as a whole.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

/// Reads this many bytes. The buffer grows with the bytes that arrive. `idle_limit`: the longest time without any.
pub(crate) async fn read_bytes(
    stream: &mut (impl AsyncRead + Unpin),
    length: usize,
    idle_limit: Duration,
) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut stream = stream.take(length as u64);
    while bytes.len() < length {
        if limit_idle_time(idle_limit, stream.read_buf(&mut bytes)).await? == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it closed the connection"));
        }
    }
    Ok(bytes)
}

/// Reads the length before a frame.
pub(crate) async fn read_length(
    stream: &mut (impl AsyncRead + Unpin),
    idle_limit: Duration,
) -> io::Result<u32> {
    limit_idle_time(idle_limit, stream.read_u32()).await
}

/// Writes and flushes these bytes. `idle_limit`: the longest time in which the peer accepts none.
pub(crate) async fn write_bytes(
    stream: &mut (impl AsyncWrite + Unpin),
    mut bytes: &[u8],
    idle_limit: Duration,
) -> io::Result<()> {
    while !bytes.is_empty() {
        if limit_idle_time(idle_limit, stream.write_buf(&mut bytes)).await? == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    limit_idle_time(idle_limit, stream.flush()).await
}

async fn limit_idle_time<T>(
    idle_limit: Duration,
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    timeout(idle_limit, step).await.unwrap_or_else(|_| {
        Err(io::Error::new(io::ErrorKind::TimedOut, format!("it is silent for {idle_limit:?}")))
    })
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;
    use tokio::time::sleep;

    use super::*;

    const IDLE_LIMIT: Duration = Duration::from_millis(100);
    const PAUSE: Duration = Duration::from_millis(10);

    // The slow side is polled first in the same task, so a stalled machine cannot make it seem silent.
    #[tokio::test]
    async fn transfer_may_take_longer_than_idle_limit() {
        let (mut near, mut far) = duplex(1);
        let bytes = Vec::from_iter(0..20);
        let slow_peer = async {
            let mut received = Vec::new();
            for _ in &bytes {
                sleep(PAUSE).await;
                received.push(far.read_u8().await.unwrap());
            }
            for byte in received {
                sleep(PAUSE).await;
                far.write_u8(byte).await.unwrap();
            }
        };
        let exchange = async {
            write_bytes(&mut near, &bytes, IDLE_LIMIT).await.unwrap();
            read_bytes(&mut near, 1, Duration::from_secs(60)).await.unwrap();
            read_bytes(&mut near, bytes.len() - 1, IDLE_LIMIT).await.unwrap()
        };
        assert_eq!(tokio::join!(biased; slow_peer, exchange).1, bytes[1..]);
    }

    #[tokio::test]
    async fn transfer_fails_without_progress() {
        let (mut near, mut far) = duplex(1);
        far.write_u8(1).await.unwrap();
        let read_error = read_bytes(&mut near, 2, PAUSE).await.unwrap_err();
        assert_eq!(read_error.to_string(), "it is silent for 10ms");
        let write_error = write_bytes(&mut near, &[1, 2], PAUSE).await.unwrap_err();
        assert_eq!(write_error.kind(), io::ErrorKind::TimedOut);
        drop(far);
        let close_error = read_bytes(&mut near, 1, PAUSE).await.unwrap_err();
        assert_eq!(close_error.to_string(), "it closed the connection");
    }
}
