"""Stands in for a cluster's DNS at the address in its argument. It reads the Services through kubectl proxy."""

import json
import socket
import socketserver
import struct
import sys
import urllib.error
import urllib.request
from typing import Any

API = "http://127.0.0.1:8001/api/v1"
HEADER_SIZE = 12
TYPE_A = 1
NOERROR = 0x8580
NXDOMAIN = 0x8583


def read_object(namespace: str, kind: str, name: str) -> Any:
    with urllib.request.urlopen(f"{API}/namespaces/{namespace}/{kind}/{name}", timeout=5) as response:
        return json.load(response)


def resolve(labels: list[str]) -> list[str]:
    if labels[2:] != ["svc", "cluster", "local"]:
        return []
    name, namespace = labels[:2]
    try:
        address = read_object(namespace, "services", name)["spec"]["clusterIP"]
        if address != "None":
            return [address]
        subsets = read_object(namespace, "endpoints", name).get("subsets", [])
    except urllib.error.HTTPError:
        return []
    return [entry["ip"] for subset in subsets for entry in subset.get("addresses", [])]


class Query(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        query, connection = self.request
        labels = []
        end = HEADER_SIZE
        while size := query[end]:
            labels.append(query[end + 1 : end + 1 + size].decode())
            end += 1 + size
        addresses = resolve(labels)
        answers = addresses if query[end + 2] == TYPE_A else []
        header = query[:2] + struct.pack("!5H", NOERROR if addresses else NXDOMAIN, 1, len(answers), 0, 0)
        records = b"".join(struct.pack("!HHHIH", 0xC00C, TYPE_A, 1, 5, 4) + socket.inet_aton(ip) for ip in answers)
        connection.sendto(header + query[HEADER_SIZE : end + 5] + records, self.client_address)


if __name__ == "__main__":
    socketserver.ThreadingUDPServer((sys.argv[1], 53), Query).serve_forever()
