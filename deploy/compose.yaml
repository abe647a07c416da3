# Rhumb on one Linux machine, in front of llama.cpp. See docs/install.md for the image.
#
#   export RHUMB_IMAGE=rhumb:VERSION MODEL=/path/to/model.gguf
#   docker compose run --rm rhumb keys create alice --tokens-per-day 5M
#   docker compose up --detach
#   docker compose exec rhumb rhumb status
#
# The gateway is at http://127.0.0.1:8400 and the dashboard at http://127.0.0.1:8488. To print the dashboard's token:
#
#   docker compose cp rhumb:/var/lib/rhumb/admin.token - | tar -xO
name: rhumb

services:
  rhumb:
    image: ${RHUMB_IMAGE:?set it to the rhumb image}
    # To serve other machines, add --listen, --tls-cert and --tls-key, and mount the certificate's directory.
    command: [serve, --require-keys, "--backend=http://127.0.0.1:8080"]
    # The gateway sees the clients' own addresses, and the dashboard stays on the host's loopback interface.
    network_mode: host
    environment:
      RHUMB_HOME: /var/lib/rhumb
    volumes:
      - state:/var/lib/rhumb
    stop_grace_period: 11m   # running requests get up to ten minutes to finish
    read_only: true
    tmpfs: [/tmp]   # for large request bodies
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped

  llama:
    image: ghcr.io/ggml-org/llama.cpp:server
    command: [--model, /model.gguf, --alias, llama, --host, 0.0.0.0, --port, "8080", --metrics]
    ports: ["127.0.0.1:8080:8080"]
    volumes:
      - ${MODEL:?set it to the absolute path of a GGUF file}:/model.gguf:ro
    restart: unless-stopped

volumes:
  state:
