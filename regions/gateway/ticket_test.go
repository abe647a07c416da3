package gateway_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

func TestTickets(t *testing.T) {
	keys, tokens := ring(t, keyring.Key{ID: "ticket"}, keyring.Key{ID: "header"})
	const uri = "/v2/models/llama/ready?a=%2f&b"
	for _, c := range []struct {
		name, ticket string
		keys         *keyring.Ring
		fields       []string
		key, refusal string
	}{
		{name: "ticket", ticket: "SECRET-good", keys: keys, key: "ticket"},
		{name: "no keys", ticket: "SECRET-good"},
		{name: "no ticket", keys: keys, refusal: "X-Api-Key: KEY, which survives"},
		{name: "wrong key inside", ticket: "SECRET-wrong", keys: keys, refusal: "send a valid API key"},
		{name: "expired", ticket: "SECRET-old", keys: keys, refusal: "expired"},
		{name: "header wins", ticket: "SECRET-good", keys: keys, fields: []string{"X-Api-Key", tokens[1]}, key: "header"},
		{name: "foreign header", ticket: "SECRET-good", keys: keys, fields: []string{"X-Api-Key", "sk-ant-x"}, key: "ticket"},
		{name: "foreign key inside", ticket: "SECRET-wrong", keys: keys, fields: []string{"X-Api-Key", tokens[1]}, key: "header"},
		{name: "foreign header and expired", ticket: "SECRET-old", keys: keys, fields: []string{"X-Api-Key", "sk-ant-x"}, refusal: "expired"},
		{name: "header and expired", ticket: "SECRET-old", keys: keys, fields: []string{"Authorization", "Bearer " + tokens[1]}, key: "header"},
		{name: "wrong header", ticket: "SECRET-good", keys: keys, fields: []string{"Authorization", "Bearer x"}, refusal: "send a valid API key"},
	} {
		t.Run(c.name, func(t *testing.T) {
			redeemed := ""
			d := open(t, func(o *gateway.Options) {
				o.Policy.Keys = c.keys
				o.Redeem = func(ticket string, _ *http.Request, _ time.Time) (string, error) {
					if redeemed = ticket; ticket == "SECRET-old" {
						return "", errors.New("expired")
					}
					return map[string]string{"SECRET-good": tokens[0], "SECRET-wrong": "x"}[ticket], nil
				}
			})
			res, body := d.do("GET", uri+"&rhumb_ticket="+c.ticket, c.fields...)
			d.server.Close() // waits for the access log
			if all := fmt.Sprint(body, d.log, d.notes.paths, d.notes.reqs, d.notes.heads); strings.Contains(all, "SECRET") || strings.Contains(all, tokens[0]) {
				t.Errorf("the ticket leaked: %s", all)
			}
			if c.keys != nil && redeemed != c.ticket {
				t.Error("the ticket is still usable")
			}
			if retry := res.Header.Get("X-Should-Retry") == "true"; retry != (c.refusal == "expired") {
				t.Errorf("retry = %v", retry)
			}
			if c.refusal != "" {
				if res.StatusCode != http.StatusUnauthorized || !strings.Contains(body, c.refusal) {
					t.Errorf("%s %s", res.Status, body)
				}
				return
			}
			if res.StatusCode != http.StatusOK || d.notes.paths[0] != "GET "+uri || d.notes.reqs[0].URI != uri || d.notes.reqs[0].Key != c.key {
				t.Errorf("%s: forwarded %v as %+v", res.Status, d.notes.paths, d.notes.reqs)
			}
		})
	}
}
