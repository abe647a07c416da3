//go:build linux

package kube

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/rhumb-lb/rhumb/gossip/fleet/certmanagertest"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

// certManager stands in for cert-manager's CA issuer in the namespace inference. It refuses a Certificate with a field
// that it does not know.
type certManager struct {
	cluster  *cluster
	renewals atomic.Int32      // raising it renews every certificate, with a new key
	issued   map[string]string // the version of each Certificate whose Secret is current
}

const certManagerAPI = "/apis/cert-manager.io/v1/namespaces/inference/"

func (c *cluster) startCertManager() *certManager {
	c.defineResources(c.t, "Certificate.cert-manager.io/v1", "Issuer.cert-manager.io/v1")
	m := &certManager{cluster: c, issued: map[string]string{}}
	c.reconcile("cert-manager", m.issueAll)
	return m
}

// reconcile calls do every second until the test ends, and fails the test at the first error.
func (c *cluster) reconcile(name string, do func(context.Context) error) {
	ctx := c.t.Context()
	c.kubelet.Go(func() {
		for ; ctx.Err() == nil; client.Pause(ctx, time.Second) {
			if err := do(ctx); err != nil && ctx.Err() == nil {
				c.t.Errorf("%s: %s: %v", c.name, name, err)
				return
			}
		}
	})
}

// get decodes the API server's response for a path.
func (c *cluster) get(ctx context.Context, path string, into any) error {
	body, err := c.api.Get().AbsPath(path).DoRaw(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return json.Unmarshal(body, into)
}

func (m *certManager) issueAll(ctx context.Context) error {
	var list struct {
		Items []struct {
			Metadata metav1.ObjectMeta
			Spec     json.RawMessage
		}
	}
	if err := m.cluster.get(ctx, certManagerAPI+"certificates", &list); err != nil {
		return err
	}
	for _, c := range list.Items {
		name, version := c.Metadata.Name, fmt.Sprint(c.Metadata.UID, c.Metadata.Generation, m.renewals.Load())
		if m.issued[name] == version {
			continue
		}
		if err := m.issue(ctx, c.Spec); err != nil {
			return fmt.Errorf("the Certificate %s: %w", name, err)
		}
		m.issued[name] = version
	}
	return nil
}

func (m *certManager) issue(ctx context.Context, text []byte) error {
	var spec struct {
		certmanagertest.Spec
		SecretName string
		IssuerRef  struct{ Kind, Name string }
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&spec); err != nil {
		return err
	}
	var issuer struct {
		Spec struct{ CA struct{ SecretName string } }
	}
	if err := m.cluster.get(ctx, certManagerAPI+"issuers/"+spec.IssuerRef.Name, &issuer); err != nil {
		return err
	}
	var stored corev1.Secret
	if err := m.cluster.get(ctx, "/api/v1/namespaces/inference/secrets/"+issuer.Spec.CA.SecretName, &stored); err != nil {
		return err
	}
	ca, err := certmanagertest.RootCA(stored.Data["tls.crt"], stored.Data["tls.key"])
	if err != nil {
		return err
	}
	s, err := ca.Issue(spec.Spec, time.Now())
	if err != nil {
		return err
	}
	secret, err := json.Marshal(corev1.Secret{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"}, ObjectMeta: metav1.ObjectMeta{Name: spec.SecretName},
		Type: corev1.SecretTypeTLS, Data: files{"tls.crt": s.Cert, "tls.key": s.Key, "ca.crt": s.CA},
	})
	if err != nil {
		return err
	}
	return m.cluster.api.Patch(types.ApplyPatchType).Namespace("inference").Resource("secrets").Name(spec.SecretName).
		Param("fieldManager", "cert-manager").Body(secret).Do(ctx).Error()
}
