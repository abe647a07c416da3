"""A caching DNS resolver, in place of a delegation of the test zone."""

import socket
from typing import Any

import dns.exception
import dns.resolver

from harness.fleet import DNS_PORT, ZONE


def install(directors: list[str]) -> dns.resolver.Resolver:
    """Makes this process resolve the zone at the directors, with a cache, and returns the resolver."""
    resolver = dns.resolver.Resolver(configure=False)
    resolver.port = DNS_PORT
    resolver.nameservers = directors
    resolver.rotate = True
    resolver.cache = dns.resolver.Cache()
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
