"""A caching DNS resolver, in place of a delegation of the test zone."""

import socket
import socketserver
import threading
from collections.abc import Iterable
from typing import Any

import dns.exception
import dns.message
import dns.rcode
import dns.resolver

from harness.fleet import DNS_PORT, ZONE


def create(directors: list[str]) -> dns.resolver.Resolver:
    """Returns a resolver that asks the directors, and caches answers for their TTL as a recursive resolver would."""
    resolver = dns.resolver.Resolver(configure=False)
    resolver.port = DNS_PORT
    resolver.nameservers = directors
    resolver.rotate = True
    resolver.cache = dns.resolver.Cache()
    return resolver


def install(directors: list[str]) -> dns.resolver.Resolver:
    """Makes this process resolve the zone at the directors, and returns the resolver."""
    resolver = create(directors)
    system_lookup = socket.getaddrinfo

    def lookup(host: Any, *args: Any, **options: Any) -> Any:
        if not f".{host}".endswith(f".{ZONE}"):
            return system_lookup(host, *args, **options)
        try:
            answer = resolver.resolve(f"{host}.", "A")
        except dns.exception.DNSException as error:
            raise socket.gaierror(socket.EAI_AGAIN, str(error)) from error
        return [entry for record in answer for entry in system_lookup(record.address, *args, **options)]

    socket.getaddrinfo = lookup
    return resolver


class Server(socketserver.UDPServer):
    """Resolves the zone for other processes, on port 53."""

    def __init__(self, address: str, directors: list[str]) -> None:
        super().__init__((address, 53), Query)
        self.resolver = create(directors)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def refresh(self, names: Iterable[str]) -> set[str]:
        """Caches new answers for the names, and returns their addresses."""
        self.resolver.cache.flush()
        return {record.address for name in names for record in self.resolver.resolve(f"{name}.", "A")}


class Query(socketserver.BaseRequestHandler):
    server: Server

    def handle(self) -> None:
        data, connection = self.request
        query = dns.message.from_wire(data)
        question, response = query.question[0], dns.message.make_response(query, recursion_available=True)
        try:
            answer = self.server.resolver.resolve(question.name, question.rdtype, raise_on_no_answer=False)
            response.answer = answer.response.answer
        except dns.exception.DNSException:
            response.set_rcode(dns.rcode.NXDOMAIN)
        connection.sendto(response.to_wire(), self.client_address)
