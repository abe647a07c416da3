apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [192.0.2.254]
clusterDomain: cluster.local
resolvConf: ""
runtimeRequestTimeout: 10m
tlsCertFile: /etc/node/api.crt
tlsPrivateKeyFile: /etc/node/api.key
