package deploy

import (
	"bytes"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestOnlyDaemonsGetASeriesOfCertificates(t *testing.T) {
	f := newFleet(t)
	for set, want := range map[string]int{"expose.ingress.enabled=false": 50, "expose.ingress.enabled=true,expose.loadBalancer.enabled=false": 1} {
		got := 0
		for _, secret := range get[*corev1.Secret](f.render(t, "us-east", "--set", set).fixture) {
			if secret.Type == corev1.SecretTypeTLS {
				got += bytes.Count(secret.Data["tls.crt"], []byte("-----BEGIN"))
			}
		}
		if got != want {
			t.Errorf("--set %s: %d certificates, want %d", set, got, want)
		}
	}
}
