"""Free ports for servers, none of them twice; as a program: prints one.

They lie below those that the kernel gives to clients. From among the latter one may be gone by the time that the
server starts; and a client that goes on trying while the server is away can, by chance, connect to itself and keep
the server's port.
"""

import random
import socket

FROM = 10_000
# For each port a socket that nobody sends to. It keeps the port from all who ask here, also in other processes, and
# while its server is away; servers take TCP, and do not notice.
reserved = []


def take():
    while True:
        port = random.randrange(FROM, first_of_clients())
        if is_free(port):
            return port


def first_of_clients():
    with open("/proc/sys/net/ipv4/ip_local_port_range") as file:
        return max(int(file.read().split()[0]), FROM + 1000)


def is_free(port):
    kept = socket.socket(type=socket.SOCK_DGRAM)
    try:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", port))
        kept.bind(("127.0.0.1", port))
    except OSError:
        kept.close()
        return False
    reserved.append(kept)
    return True


if __name__ == "__main__":
    print(take())
