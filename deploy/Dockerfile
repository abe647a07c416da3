# Builds a rhumb image with Docker, for those who do not use the image from make release (see
# docs/install.md). Run from the repository root:
#
#   CGO_ENABLED=0 make build
#   docker build -f deploy/Dockerfile -t REGISTRY/rhumb:VERSION .
#
# The base image has no shell. It includes the root certificates needed for spillover to other
# regions' HTTPS endpoints.
FROM gcr.io/distroless/static-debian12:nonroot AS base
FROM base
COPY bin/rhumb /usr/local/bin/rhumb
# An empty state directory, because a named volume takes its owner from the image.
COPY --from=base --chown=65532:65532 /tmp /var/lib/rhumb
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/rhumb"]
