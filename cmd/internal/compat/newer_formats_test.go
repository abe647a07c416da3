package compat

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/quota/quotafile"
	"github.com/rhumb-lb/rhumb/regions/gateway/issuer"
)

// TestNewerFormats checks the formats that the first release does not have.
func TestNewerFormats(t *testing.T) {
	for _, r := range releasesSince(v020) {
		r.checkFormat(t, "init", readInitState)
		r.checkFormat(t, "limits", readLimits)
		r.checkFormat(t, "issuers", readIssuerKeys)
	}
}

func writeNewerFormats(t *testing.T) {
	writeInitState(t)
	writeLimits(t)
	writeIssuerKeys(t)
}

func writeInitState(t *testing.T) {
	dir := t.TempDir()
	must(scaffold.Run(dir, scaffold.Change{
		Zone:      "example.test",
		Namespace: "llm",
		Image:     "registry.test/rhumb:1",
		Routed:    new(true),
		Models:    []string{"llama,host=chat,service=llama-pods,profile=vllm", "embed"},
		Regions:   []string{"eu,location=aws/eu-west-1,address=192.0.2.10", "us,lat=39,lon=-77,host=us.gateway.test,model=llama"},
		Directors: []string{"ns1,address=192.0.2.1,region=eu", "ns2,address=192.0.2.2"},
	}, written))
	writeFile(scaffold.StateFile, readFile(dir+"/"+scaffold.StateFile))
}

func readInitState(_ *testing.T, f *facts) { f.add("init", must(scaffold.Load("."))) }

func canceled(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

var dailyLimit = quota.Limits{TokensPerDay: 1000}

func openLimits() *quotafile.Store {
	return quotafile.New(quotafile.Options{
		Name:     "eu/a",
		Path:     "limits",
		Now:      clock,
		Logger:   slog.New(slog.DiscardHandler),
		Registry: prometheus.NewRegistry(),
	})
}

// writeLimits saves the counts of a key that is over its daily limit, and a gossip message with such counts.
func writeLimits(t *testing.T) {
	k := openLimits()
	grant, _ := k.Ledger.Admit(written, "spent", dailyLimit, quota.Size{Choices: 1})
	grant.Use(written, 1234)
	grant.End(written)
	check(k.Run(canceled(t)))

	message := sample[quota.Message]()
	message.Clock = message.Entries[0].Slots[0].At + 1
	writeFile("usage.pb", must(wire.EncodeUsage(message)))
}

func readLimits(_ *testing.T, f *facts) {
	ledger := openLimits().Ledger
	f.add("daily", ledger.Daily(written))
	for _, key := range []string{"spent", "unused"} {
		grant, _ := ledger.Admit(written, key, dailyLimit, quota.Size{Choices: 1})
		f.add(key+".admitted", grant != nil)
	}
	f.add("message", must(wire.DecodeUsage(readFile("usage.pb"))))
}

var corp = issuer.Issuer{Name: "corp", URL: "http://login.test", KeysURL: "http://login.test/keys", Audience: "rhumb"}

// checkToken verifies the token fixture and returns its key's ID. It reaches the issuer through dial.
func checkToken(t *testing.T, dial func() (net.Conn, error)) string {
	v := issuer.New(issuer.Options{
		Now:  clock,
		Dial: func(context.Context, string, string) (net.Conn, error) { return dial() },
	})
	v.Set([]issuer.Issuer{corp}, "issuers.json")
	key := must(v.Check(t.Context(), string(readFile("issuer.token")), written))
	check(v.Run(canceled(t))) // saves the keys
	return key.ID
}

func writeIssuerKeys(t *testing.T) {
	key := ed25519.NewKeyFromSeed(slices.Repeat([]byte{1}, ed25519.SeedSize))
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"iss":%q,"aud":%q,"sub":"ada","exp":%d}`, corp.URL, corp.Audience, written.Add(time.Hour).Unix())
	signed := encode([]byte(`{"alg":"EdDSA","kid":"1"}`)) + "." + encode(claims)
	writeFile("issuer.token", []byte(signed+"."+encode(ed25519.Sign(key, []byte(signed)))))

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"1","x":%q}]}`, encode(key.Public().(ed25519.PublicKey)))
	}))
	defer server.Close()
	checkToken(t, func() (net.Conn, error) { return net.Dial("tcp", server.Listener.Addr().String()) })
}

func readIssuerKeys(t *testing.T, f *facts) {
	f.add("key.ID", checkToken(t, func() (net.Conn, error) { return nil, errors.New("the issuer is down") }))
}
