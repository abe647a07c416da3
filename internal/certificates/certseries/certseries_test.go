package certseries

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"testing"
	"time"
)

const day = 24 * time.Hour

var start = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

func issue(t testing.TB, seed byte, days int) (certificates [][]byte, keyPEM []byte) {
	t.Helper()
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize))
	for _, p := range Plan(start, start.AddDate(0, 0, days)) {
		template := &x509.Certificate{NotBefore: p.NotBefore, NotAfter: p.NotAfter}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		certificates = append(certificates, der)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return certificates, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

func TestEachDayHasACertificateThatToleratesAWrongClock(t *testing.T) {
	const skew = 44 * day
	certificates, key := issue(t, 1, 36500)
	s, err := Parse(Encode(certificates), key)
	if err != nil {
		t.Fatal(err)
	}
	now := start.Add(skew)
	server := s.Server(func() time.Time { return now })
	for ; now.Before(start.Add(36500*day - skew)); now = now.Add(day) {
		c, _ := server.GetCertificate(nil)
		if x := c.Leaf; now.Sub(x.NotBefore) < skew || x.NotAfter.Sub(now) < skew || x.NotAfter.Sub(x.NotBefore) > 825*day {
			t.Fatalf("on %v the certificate is valid from %v to %v", now, x.NotBefore, x.NotAfter)
		}
	}
}

func TestOtherProgramsSeeOnlyTheFirstCertificate(t *testing.T) {
	certificates, key := issue(t, 1, 3000)
	pair, err := tls.X509KeyPair(Encode(certificates), key)
	if err != nil || len(pair.Certificate) != 1 || !pair.Leaf.NotBefore.Equal(start) {
		t.Errorf("got %d certificates, %v", len(pair.Certificate), err)
	}
}

func TestBrokenSeriesIsRejected(t *testing.T) {
	own, key := issue(t, 1, 3000)
	other, _ := issue(t, 2, 3000)
	for name, second := range map[string][]byte{"gap": own[2], "repeat": own[0], "other key": other[1], "damage": own[1][1:]} {
		if _, err := Parse(Encode([][]byte{own[0], second}), key); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func FuzzParse(f *testing.F) {
	certificates, key := issue(f, 1, 2000)
	f.Add(Encode(certificates))
	f.Fuzz(func(t *testing.T, text []byte) {
		if s, err := Parse(text, key); err == nil && s.At(start).Leaf.NotAfter.After(s.Last().NotAfter) {
			t.Error("a certificate outlasts the last")
		}
	})
}
