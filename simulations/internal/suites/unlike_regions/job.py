"""A job for a model in another region loses no call, and takes about as long as it does there."""

from collections import Counter

from harness.fleet import Failure
from harness.machines import ZONE
from suites.unlike_regions.client import Client
from suites.unlike_regions.regions import ON_TRITON, Regions

CALLS, WORKERS = 1000, 100
MOST_SLOWDOWN = 1.1


def time_job(client: Client, host: str) -> float:
    reply = client.order(host, model=ON_TRITON, calls=CALLS, workers=WORKERS)
    if lost := CALLS - len(reply.results):
        raise Failure(f"{client.name} at {host} lost {lost} calls: {Counter(reply.errors).most_common(3)}")
    return reply.seconds


def job(regions: Regions) -> str:
    near, far = regions.clients["tokyo", "triton-grpc"], regions.clients["eu-west", "triton-grpc"]
    local = time_job(near, near.own_gateway)
    by_zone = time_job(far, ZONE) / local
    forwarded = time_job(far, far.own_gateway) / local
    figures = (
        f"{local:.1f} s locally; {by_zone:.2f} times that by the zone's name, {forwarded:.2f} through another gateway"
    )
    if max(by_zone, forwarded) > MOST_SLOWDOWN:
        raise Failure(f"{figures}; the limit is {MOST_SLOWDOWN}")
    return figures
