"""A TLS echo server for use as a member. It reads its certificate on every handshake, or at startup and on SIGHUP."""

import signal
import socket
import ssl
import sys
import threading

host, port, cert, key, reads = sys.argv[1:]


def load_tls_context() -> ssl.SSLContext:
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    made.load_cert_chain(cert, key)
    return made


now = [load_tls_context()]
signal.signal(signal.SIGHUP, lambda *_: now.insert(0, load_tls_context()))


def serve(connection: socket.socket) -> None:
    try:
        with (load_tls_context() if reads == "always" else now[0]).wrap_socket(connection, server_side=True) as channel:
            while chunk := channel.recv(100):
                channel.sendall(chunk)
    except OSError:
        connection.close()


with socket.create_server((host, int(port))) as listening:
    while True:
        threading.Thread(target=serve, args=(listening.accept()[0],), daemon=True).start()
