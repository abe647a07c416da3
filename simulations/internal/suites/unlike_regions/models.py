"""Every SDK lists and uses its models from every machine."""

from collections import defaultdict

from harness.fleet import Failure
from harness.machines import ZONE
from suites.unlike_regions.regions import Regions


def models(regions: Regions) -> str:
    problems, calls = [], 0
    lists = defaultdict[str, set[tuple[str, ...]]](set)  # by SDK
    for client in regions.clients.values():
        for host in (ZONE, client.own_gateway):  # DNS may never choose some of the gateways
            listed = client.order(host)
            lists[client.sdk.name].add(tuple(sorted(listed.results)))
            if not set(client.sdk.lists) <= set(listed.results):
                problems.append(f"{client.name} at {host} lists {listed.errors or listed.results}")
            for model in client.sdk.calls:
                reply = client.order(host, model=model)
                calls += 1
                if not any(reply.results):
                    problems.append(f"{client.name} at {host} calls {model}: {reply.errors or 'no text'}")
    problems += [f"the lists of {sdk} differ: {seen}" for sdk, seen in lists.items() if len(seen) > 1]
    if problems:
        raise Failure("\n".join(problems))
    return f"clients: {len(regions.clients)}, calls: {calls}"
