package node

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/transport/guard"
)

// Reload applies new options without interrupting service. It can change the zone's records, serial,
// name servers and rules; Book, Cookies, Rate, Proxies, UpdateKeys, TTL, Hold, Geo, TrustedProxies, ProxyProtocol, Origins and
// Why; redirect URLs; certificates, gossip keys and the admin token. Static records change before it
// returns, and routed answers change with the replan that follows at once.
//
// If an option is invalid or needs a restart, nothing changes.
//
// ProbeTLS, Dial, Now, Logger, Registry, OnPlan, Demo and the fields that [gossip.Options.Fixed] skips are ignored.
// Reload must not be called concurrently.
func (n *Node) Reload(o Options) error {
	n.zoneMu.Lock()
	defer n.zoneMu.Unlock()
	if err := errors.Join(o.complete(), n.checkReloadable(&o)); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	if err := n.applyOptions(&o); err != nil {
		return err
	}
	n.dashboard.reloaded(n.log, n.opts.Now(), nil)
	return nil
}

// digest hashes the options that affect answers, which all directors share. It excludes trusted proxies, which are
// site-specific, and zone keys, which roll over on a schedule.
func (o *Options) digest() uint64 {
	zone := o.Zone
	zone.Keys = nil
	// Marshaling plain values cannot fail.
	text, _ := json.Marshal([]any{zone, o.hosts, o.Geo.Digest(), o.Correct, o.TTL, o.Hold, o.RouteAddrs, o.Location, o.Scheme, o.Port})
	sum := sha256.Sum256(text)
	return binary.BigEndian.Uint64(sum[:])
}

func (n *Node) applyOptions(o *Options) error {
	handler, err := n.redirector(o)
	if err != nil {
		return fmt.Errorf("director: %w", err)
	}
	if err := n.gossip.Reload(&o.Gossip); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	// This is the last step that can fail, and it is atomic.
	if err := n.serveZone(o); err != nil {
		return fmt.Errorf("director: %w", err)
	}
	n.http.handler.Store(handler)
	n.http.tls.Set(o.RedirectTLS)
	n.http.guard.SetLimits(o.redirectLimits(guard.FileLimit()))
	n.admin.Set(o.Admin)
	n.book.configure(o.Book)
	return nil
}

// checkReloadable returns an error if o changes options that need a restart.
func (n *Node) checkReloadable(o *Options) error {
	names := n.opts.Gossip.Fixed(&o.Gossip)
	for name, differs := range map[string]bool{
		"the zone's name":        canonical(o.Zone.Name) != canonical(n.opts.Zone.Name),
		"DNS listeners":          !slices.Equal(o.DNS, n.opts.DNS) || !slices.Equal(o.DNSOverTLS, n.opts.DNSOverTLS) || o.DNSOverHTTPS != n.opts.DNSOverHTTPS,
		"redirect listeners":     !slices.Equal(o.Redirect, n.opts.Redirect),
		"the admin listener":     o.Admin.Listen != n.opts.Admin.Listen,
		"the preferred protocol": o.PreferHTTP2 != n.opts.PreferHTTP2,
		"the dnstap collector":   o.Tap != n.opts.Tap,
		"the shadow settings":    !reflect.DeepEqual(o.Shadow, n.opts.Shadow),
		"the resolvers":          !slices.Equal(o.Resolvers, n.opts.Resolvers),
		"the state file":         o.StateFile != n.opts.StateFile || o.TotalsDir != n.opts.TotalsDir,
		"the journal":            o.Journal != n.opts.Journal || o.JournalSize != n.opts.JournalSize,
	} {
		if differs {
			names = append(names, name)
		}
	}
	err := errors.Join(n.http.tls.Allows(o.RedirectTLS), n.admin.Check(o.Admin))
	if len(names) > 0 {
		slices.Sort(names)
		err = errors.Join(err, fmt.Errorf("only a restart can change %s", strings.Join(names, ", ")))
	}
	return err
}
