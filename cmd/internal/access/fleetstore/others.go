package fleetstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/gossip/operatorport"
)

// probeTimeout is how long a member has to show that it can take a revocation.
const probeTimeout = 5 * time.Second

// IsUnavailable reports whether an error means that a member is down, or lacks the fleet's changes.
func IsUnavailable(err error) bool {
	return errors.As(err, new(*url.Error)) || adminclient.IsRetryable(err)
}

// other is a member that is called through its gossip port.
type other struct {
	scaffold.Contact
	store Store
	err   error // why it has not taken the revocation
}

// RevokeThrough is like [Store.RemoveKey] while the store's own member is unavailable. It uses the first director that
// responds. Without one, nothing passes a change between regions, so it calls each region.
func (s *Store) RevokeThrough(ctx context.Context, members []scaffold.Contact, roots *fleet.Roots, id string) (access.Receipt, error) {
	others := s.probe(ctx, members, roots, id)
	for _, o := range others {
		if o.Role != fleet.RoleDirector || o.err != nil {
			continue
		}
		receipt, err := o.store.RemoveKey(ctx, id)
		if !IsUnavailable(err) {
			return receipt, err
		}
		o.err = err
	}
	return revokeInRegions(ctx, others, id)
}

// probe asks all members at once, so that any number of silent ones costs one timeout.
func (s *Store) probe(ctx context.Context, members []scaffold.Contact, roots *fleet.Roots, id string) (others []*other) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	path := changesPath + "?" + url.Values{"kind": {changeset.Key}, "name": {id}}.Encode()
	var probes sync.WaitGroup
	for _, m := range members {
		o := &other{Contact: m, store: *s}
		others = append(others, o)
		if m.Gossip == "" {
			o.err = errors.New("its address is not known")
			continue
		}
		o.store.Client = adminclient.Over(operatorport.Transport(s.Signer, roots, m.Role, m.Name), m.Gossip)
		probes.Go(func() { o.err = o.store.Fetch(ctx, path, new(operator.Changes)) })
	}
	probes.Wait()
	return others
}

func revokeInRegions(ctx context.Context, others []*other, id string) (access.Receipt, error) {
	all := access.Receipt{Delivery: new(access.Delivery)}
	var missed []string
	taken := false
	for _, o := range others {
		if o.Role != fleet.RoleRegion {
			continue
		}
		var receipt access.Receipt
		if o.err == nil {
			receipt, o.err = o.store.RemoveKey(ctx, id)
		}
		if errors.As(o.err, new(access.InputError)) {
			return access.Receipt{}, o.err
		} else if o.err != nil {
			missed = append(missed, o.Name)
			continue
		}
		taken = true
		all.Delivery.Agents = append(all.Delivery.Agents, receipt.Delivery.Agents...)
		all.Warnings = slices.Compact(append(all.Warnings, receipt.Warnings...))
		all.Unconfirmed = errors.Join(all.Unconfirmed, receipt.Unconfirmed)
	}
	if !taken {
		return access.Receipt{}, fmt.Errorf("the key is not revoked, because no member took the change; start one, and try again:%s", failures(others))
	}
	if len(missed) > 0 {
		all.Unconfirmed = errors.Join(all.Unconfirmed, fmt.Errorf("any gateway that runs in %s accepts the key until a director is back:%s",
			strings.Join(missed, ", "), failures(others)))
	}
	return all, nil
}

// failures returns a line for each member that has failed, each after a line break.
func failures(others []*other) string {
	var b strings.Builder
	for _, o := range others {
		cause := o.err
		if call, ok := errors.AsType[*url.Error](cause); ok {
			cause = call.Err
		}
		if cause == nil {
			continue
		}
		fmt.Fprintf(&b, "\n  %s: %v", o.Name, cause)
		if errors.Is(cause, io.EOF) || errors.Is(cause, syscall.ECONNRESET) {
			b.WriteString("; its gossip.allow may exclude this machine")
		}
	}
	return b.String()
}
