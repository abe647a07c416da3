package loadtest

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

const (
	// keyLifetime is how long the key outlives a process that is killed. It is extended every renewEvery.
	keyLifetime = time.Minute
	renewEvery  = keyLifetime / 4
	// randomLetters tell apart the keys of tests that start in the same second.
	randomLetters = 4
)

// WithKey calls use with the token of a new key, and then revokes that key. The key serves only the tested model, and lists no hosted
// provider. Its token is never shown or stored. It allows normal priority, without which its requests could not use the reserve.
func (p *Plan) WithKey(ctx context.Context, s access.Store, use func(token string) error) (err error) {
	now := time.Now()
	id := "load-test-" + now.UTC().Format("20060102-150405-") + strings.ToLower(rand.Text()[:randomLetters])
	k := keyring.Key{ID: id, Expires: now.Add(keyLifetime)}
	k.Models = []core.ModelName{core.ModelName(p.Model)}
	if p.isPartial {
		for _, region := range p.Regions {
			k.Regions = append(k.Regions, core.RegionID(region))
		}
	}
	created, err := access.CreateKey(ctx, s, k)
	if err != nil {
		return fmt.Errorf("create a key for the test: %w", err)
	}
	renewing, stopRenewing := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() {
		for wakeup.Sleep(renewing, renewEvery) {
			_, _ = access.ExpireKey(renewing, s, k.ID, time.Now().Add(keyLifetime)) // if the key expires, the test stops and says why
		}
	})
	defer func() {
		stopRenewing()
		renewer.Wait()
		revoking, cancel := context.WithTimeout(context.WithoutCancel(ctx), keyLifetime)
		defer cancel()
		revoked, failure := access.RevokeKey(revoking, s, k.ID)
		if failure = errors.Join(failure, revoked.Unconfirmed); failure != nil {
			err = errors.Join(err, fmt.Errorf("the key %s may work until it expires within a minute: %w", k.ID, failure))
		}
	}()
	return use(created.Token)
}

// CheckKey makes sure that the requests of an operator's own key cannot reach a hosted provider.
func (p *Plan) CheckKey(ctx context.Context, e *Environment, token string) error {
	const timeout, maxResponse = 15 * time.Second, 1 << 20
	g := p.gateways[0]
	client := &http.Client{Transport: g.transport(e.TLS), Timeout: timeout}
	defer client.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, g.url+"/rhumb/key", http.NoBody)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+token)
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	var key keylist.Key
	switch {
	case response.StatusCode != http.StatusOK || json.NewDecoder(io.LimitReader(response.Body, maxResponse)).Decode(&key) != nil:
		return fmt.Errorf("%s does not describe this key (%s); check that the key works, and that the gateway needs one", g.url, response.Status)
	case len(key.Providers) > 0:
		return fmt.Errorf("the key %s may use the hosted provider %s, which would bill the test; use another key", mark.Name(key.ID), mark.List(key.Providers))
	default:
		return nil
	}
}
