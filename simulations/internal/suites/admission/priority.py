"""Triton's own priorities and queue policy."""

import shutil
from concurrent.futures import ThreadPoolExecutor, as_completed

from benchmarks.parity.pods import HERE as PARITY
from harness.fleet import POD_PORT, TRITON_METRICS_PORT, Fleet, http_url
from suites.admission.calls import Call, post, require, start_gateway

BACKLOG = 20
BATCHERS = {
    "ranked": "priority_levels: 2 default_priority_level: 2",
    "impatient": "default_queue_policy { timeout_action: REJECT default_timeout_microseconds: 2200000 }",
}


def priority(fleet: Fleet) -> str:
    host, repository = fleet.host(1, 11), fleet.folder / "models"
    config = (PARITY / "models/single.pbtxt").read_text().replace('"0.05"', '"0.5"')
    for model, batcher in BATCHERS.items():
        version = repository / model / "1"
        version.mkdir(parents=True)
        (version.parent / "config.pbtxt").write_text(f"{config}dynamic_batching {{ {batcher} }}\n")
        shutil.copy(PARITY / "triton_model.py", version / "model.py")
        (version / "error.txt").touch()
    fleet.launch_triton("triton", host, repository)
    direct = http_url(host, POD_PORT)
    fleet.wait_for(direct + "/v2/health/ready")
    pod = {"name": "triton", "http": f"{host}:{POD_PORT}", "metrics": f"{host}:{TRITON_METRICS_PORT}"}

    def measure(url: str) -> tuple[Call, int]:
        """Returns an urgent call behind a backlog, and how many calls of a backlog are rejected."""

        def infer(model: str, **parameters: int) -> Call:
            inputs = [{"name": "x", "datatype": "FP32", "shape": [1, 4], "data": [1, 2, 3, 4]}]
            return post(f"{url}/v2/models/{model}/infer", fleet.key, {"inputs": inputs, "parameters": parameters})

        with ThreadPoolExecutor(BACKLOG) as threads:
            next(as_completed([threads.submit(infer, "ranked") for _ in range(BACKLOG)]))
            urgent = infer("ranked", priority=1)
        with ThreadPoolExecutor(BACKLOG) as threads:
            return urgent, sum(call.status != 200 for call in threads.map(infer, ["impatient"] * BACKLOG))

    ours, rejected = measure(start_gateway(fleet, [pod]).url)
    theirs, rejected_directly = measure(direct)
    return require(
        ours.status == 200 and ours.took < theirs.took + 1 and rejected >= rejected_directly - 2 > 0,
        f"the urgent call took {ours.took:.1f} s, and {theirs.took:.1f} s directly; "
        f"{rejected} calls were rejected, and {rejected_directly} directly",
    )
