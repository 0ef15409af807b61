"""A certificate authority and a token service on loopback, for tests of logins."""

import datetime
import http.server
import ipaddress
import ssl
import threading

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
)

SIGNS_CERTIFICATES = x509.KeyUsage(
    digital_signature=False,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=True,
    encipher_only=False,
    decipher_only=False,
)


def day(offset):
    return datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=offset)


def subject(*names):
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name) for name in names])


class Authority:
    def __init__(self, folder, name):
        self.key, self.name, self.file = ec.generate_private_key(ec.SECP256R1()), subject(name), folder / f"{name}.pem"
        self.file.write_bytes(self.sign(self.name, self.key, x509.BasicConstraints(True, None), 1))

    def sign(self, name, key, extension, days):
        builder = x509.CertificateBuilder(self.name, name, key.public_key(), x509.random_serial_number(), day(-2), day(days))
        # Python verifies strictly, and demands these.
        builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        builder = builder.add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()), critical=False)
        if isinstance(extension, x509.BasicConstraints):
            builder = builder.add_extension(SIGNS_CERTIFICATES, critical=True)
        return builder.add_extension(extension, critical=True).sign(self.key, SHA256()).public_bytes(Encoding.PEM)

    def issue(self, *names, days=1):
        """Returns the path of a file with a certificate and its key."""
        key, file = ec.generate_private_key(ec.SECP256R1()), self.file.with_name(f"{x509.random_serial_number()}.pem")
        host = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
        file.write_bytes(self.sign(subject(*names), key, host, days) + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
        file.chmod(0o600)
        return str(file)

    def revocation_list(self, path):
        with open(path, "rb") as file:
            number = x509.load_pem_x509_certificate(file.read()).serial_number
        builder = x509.CertificateRevocationListBuilder().issuer_name(self.name).last_update(day(-1)).next_update(day(1))
        builder = builder.add_revoked_certificate(x509.RevokedCertificateBuilder(number, day(-1)).build())
        return builder.add_extension(x509.CRLNumber(1), critical=False).sign(self.key, SHA256()).public_bytes(Encoding.PEM)


class TokenService:
    """Serves `pages` by path over HTTPS, and 403 for all else. `requests` has the text of each request."""

    def __init__(self, stack, authority):
        self.pages, self.requests = pages, requests = {}, []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
                requests.append(f"{self.path}\n{self.headers}{body}")
                page = pages.get(self.path.partition("?")[0], "").encode()
                self.send_response(200 if page else 403)
                self.send_header("Content-Length", len(page))
                self.end_headers()
                self.wfile.write(page)

            do_POST = do_GET

            def log_message(self, *_):
                pass

        server = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(authority.issue("service"))
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        stack.callback(server.shutdown)
        self.url = f"https://127.0.0.1:{server.server_port}"
