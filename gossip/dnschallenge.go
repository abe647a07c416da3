package gossip

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// DNSChallenge is the TXT record of an ACME DNS-01 challenge (RFC 8555 section 8.4).
type DNSChallenge struct {
	// Name is the record's full name, in lower case and without a final dot.
	Name  string `json:"name"`
	Value string `json:"value"`
}

const (
	// challengesKey is the key of the RECORD that holds a member's current challenges. A director
	// responds with a RECORD whose key is receiptPrefix and the member's name.
	challengesKey = "member/challenges"
	receiptPrefix = "director/receipt/"

	// receiptWait is how long a member waits for the receipts of all directors.
	receiptWait = 5 * time.Second
	// challengeResend is the interval at which challenges are repeated, in case a packet was lost. It
	// allows a distant director 300 ms to respond.
	challengeResend = 350 * time.Millisecond
)

type challengeRequest struct {
	ID         string         `json:"id"`
	Challenges []DNSChallenge `json:"challenges"`
}

type challengeReceipt struct {
	ID      string `json:"id"`
	Refusal string `json:"refusal,omitempty"`
}

// PresentChallenges asks the directors to serve these records in place of this member's previous ones, and waits until
// every live director does. It fails if a director refuses or none responds. A director that stays silent is only
// logged, because it does not deny records that it lacks, so the certificate authority queries another.
// PresentChallenges must not be called concurrently.
func (n *Node) PresentChallenges(ctx context.Context, all []DNSChallenge) error {
	request := challengeRequest{ID: rand.Text(), Challenges: all}
	payload, err := json.Marshal(request)
	if err != nil {
		return fmt.Errorf("encode ACME challenges: %w", err)
	}
	serves := n.opts.OnChallenges != nil
	if serves {
		if err := n.opts.OnChallenges(n.cert(), n.opts.Name, all, n.now()); err != nil {
			return fmt.Errorf("director %s refused the ACME challenges: %w", n.opts.Name, err)
		}
	}
	var confirmed int
	var silent []string
	for range receiptWait / challengeResend {
		if err := n.Publish(Record{Kind: wire.Kind_RECORD, Key: challengesKey, Payload: payload, Audience: Audience{Role: RoleDirector}}); err != nil {
			return err
		}
		if !wakeup.Sleep(ctx, challengeResend) {
			return ctx.Err()
		}
		if confirmed, silent, err = n.readReceipts(request.ID); err != nil {
			return err
		}
		if len(silent) == 0 && (confirmed > 0 || serves) {
			return nil
		}
	}
	switch {
	case confirmed > 0 || serves:
		n.log.Warn("directors did not confirm the ACME challenges; they are down, cut off or need an upgrade", "directors", silent)
		return nil
	case len(silent) == 0:
		return errors.New("no director is connected")
	default:
		return fmt.Errorf("no director confirmed the ACME challenges; check the version and log of %s", strings.Join(silent, ", "))
	}
}

// readReceipts counts the other live directors that have accepted a request, and names those that have not responded.
func (n *Node) readReceipts(id string) (confirmed int, silent []string, refusal error) {
	for _, m := range n.Members() {
		if m.Role != RoleDirector || m.State != MemberAlive || m.Name == n.opts.Name {
			continue
		}
		var receipt challengeReceipt
		_, body, err := unpack(n.store.raw(recordKey{role: fleet.RoleDirector, kind: wire.Kind_RECORD, origin: m.Name, key: receiptPrefix + n.opts.Name}))
		switch {
		case err != nil || json.Unmarshal(body.GetPayload(), &receipt) != nil || receipt.ID != id:
			silent = append(silent, m.Name)
		case receipt.Refusal != "":
			return 0, nil, fmt.Errorf("director %s refused the ACME challenges: %s", m.Name, receipt.Refusal)
		default:
			confirmed++
		}
	}
	return confirmed, silent, nil
}

// maxRequestID bounds the ID that a director signs back. Members send 26 characters.
const maxRequestID = 64

// handleChallenges passes a member's challenges to OnChallenges. A member that may still be waiting gets a receipt.
func (i *receiver) handleChallenges(body *wire.Body, from *fleet.Cert, received time.Time) {
	var request challengeRequest
	if i.opts.OnChallenges == nil || json.Unmarshal(body.GetPayload(), &request) != nil || len(request.ID) > maxRequestID {
		return
	}
	member, receipt := body.GetOrigin(), challengeReceipt{ID: request.ID}
	if err := i.opts.OnChallenges(from, member, request.Challenges, received); err != nil {
		receipt.Refusal = fmt.Sprintf("%.400s", err)
	}
	to := i.members.find(member)
	if to == nil || i.now().Sub(received) > receiptWait {
		return
	}
	// The record is sent to one member and not retained, unlike those of Publish, so that receipts do
	// not accumulate as agents are replaced.
	payload, _ := json.Marshal(receipt) // strings always marshal
	k := recordKey{role: fleet.RoleDirector, kind: wire.Kind_RECORD, origin: i.opts.Name, key: receiptPrefix + member}
	i.own.mu.Lock()
	i.own.version++
	raw, err := i.sign(&wire.Body{Kind: k.kind, Origin: k.origin, Epoch: i.own.epoch, Version: i.own.version, Key: k.key, Payload: payload})
	i.own.mu.Unlock()
	if err == nil {
		i.deliver(to, k, raw)
	}
}
