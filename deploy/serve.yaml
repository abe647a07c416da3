# Configuration of a gateway on one machine:
#
#   rhumb serve --config serve.yaml
#
# It takes all settings of an agent outside a fleet; see docs/reference/config.md. Keys, routes and usage are kept in the
# state directory. A change applies within three seconds, or at once on SIGHUP. Some settings, such as listen and
# usage, need a restart, as does turning on TLS. After an edit, rhumb check config tells you.

agent:
  listen: ["127.0.0.1:8400"]
  backends:
    - http://127.0.0.1:8000

  # To serve other machines, listen on ":443" and set a certificate.
  # tls: {cert_file: tls.crt, key_file: tls.key}

  # The key that the backends require.
  # upstream: {credential_file: backend.key}

  # limits: {first_byte_timeout: 120s, queue_wait: 10s}
