"""What the suites, benchmarks and tutorials share: processes, machines, engines and models."""
