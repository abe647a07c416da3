# Gets a publicly trusted certificate from Let's Encrypt. Use it in every cluster, once the zone is
# delegated. Until the certificate is issued, clients get a temporary one that they do not trust.
# Unless rhumb init wrote your values, provide the Secret rhumb-acme. Its key secret is the output of openssl rand -base64 32,
# and its key dns.keys is: key "cert-manager" { algorithm hmac-sha256; secret "THAT OUTPUT"; };
certManager:
  enabled: true
  acme:
    email: ops@example.com
