// Package override defines operator overrides of automatic routing: draining or
// weighting a region, pinning clients or a model to a region, and freezing the
// plan. Merging and conflict resolution are pure functions, so directors,
// agents and the simulator reach the same result.
package override

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Do is the action of an override.
type Do string

// Override actions.
const (
	Drain  Do = "drain"  // Region takes no new clients
	Weight Do = "weight" // Region's planned share is scaled by Weight
	Pin    Do = "pin"    // Clients or Model is routed to Region while that is healthy
	Freeze Do = "freeze" // the plan changes only for failover
)

const (
	// Longest is the maximum lifetime of an override. Anything longer belongs in
	// the configuration, where other operators will look for it.
	Longest = 31 * 24 * time.Hour

	// MaxReason is the maximum length of a reason in bytes. It keeps a record
	// near 400 bytes, small enough to piggyback on gossip packets.
	MaxReason = 200

	// Ahead is how far an override's timestamp may be ahead of the receiver's
	// clock. NTP keeps skew to milliseconds. Without a limit, an override dated
	// next year would win every conflict until then.
	Ahead = time.Minute
)

// Stamp is a hybrid logical clock value (Kulkarni et al., 2014): Unix
// microseconds, but always later than any stamp its writer has seen. Causal
// order therefore survives clock skew.
type Stamp int64

// Next returns a stamp for now that is later than seen.
func Next(now time.Time, seen Stamp) Stamp { return max(Stamp(now.UnixMicro()), seen+1) }

// Time returns the stamp as a UTC time.
func (s Stamp) Time() time.Time { return time.UnixMicro(int64(s)).UTC() }

// MarshalText formats the stamp as RFC 3339 with microsecond precision.
func (s Stamp) MarshalText() ([]byte, error) { return s.Time().MarshalText() }

// UnmarshalText parses an RFC 3339 time.
func (s *Stamp) UnmarshalText(b []byte) error {
	var t time.Time
	err := t.UnmarshalText(b)
	*s = Stamp(t.UnixMicro())
	return err
}

// Override is one operator's instruction about one subject, an action and its
// target (see [Override.Subject]). It is immutable.
type Override struct {
	Do Do `json:"do"`
	// Region is the region to drain, weight or pin to.
	Region core.RegionID `json:"region,omitempty"`
	// A pin sets either Clients or Model.
	Clients netip.Prefix   `json:"clients,omitzero"`
	Model   core.ModelName `json:"model,omitempty"`
	Weight  core.Permille  `json:"weight_permille,omitempty"` // for the Weight action; otherwise 0
	// Over is the duration over which a drain ramps new clients down to zero.
	Over time.Duration `json:"over,omitzero"`
	// Within is the time after which a drain wants the region's pods to be idle. Agents move streams to other regions
	// by then. Zero lets them finish.
	Within time.Duration `json:"within,omitzero"`
	// Lifts marks this record as a removal (a tombstone). It has no effect of its own, and only
	// cancels the overrides on its subject whose timestamps are no later than Seen.
	Lifts bool `json:"lifts,omitempty"`

	Owner  string `json:"owner"` // operator name from the certificate
	Reason string `json:"reason"`
	At     Stamp  `json:"at"`
	// Seen is the stamp of the latest override on this subject that the owner knew of. This
	// override supersedes all overrides on the subject up to that stamp.
	Seen Stamp `json:"seen,omitzero"`
	// Expires is when the override ends. It is zero for a removal, which is kept until every
	// override that it cancels must have expired.
	Expires time.Time `json:"expires,omitzero"`
}

// Subject returns the action and its target. An override supersedes only others
// with the same subject.
func (o *Override) Subject() string {
	switch {
	case o.Do == Freeze:
		return string(Freeze)
	case o.Do == Pin && o.Clients.IsValid():
		return "pin clients " + o.Clients.String()
	case o.Do == Pin:
		return "pin model " + string(o.Model)
	default:
		return string(o.Do) + " " + string(o.Region)
	}
}

// removalPrefix distinguishes the record key of a removal from that of the
// override it cancels.
const removalPrefix = "end "

// Key returns the key under which an owner's newer overrides replace older
// ones. Removals have separate keys, so that they cannot replace an override
// that their owner had not seen.
func (o *Override) Key() string {
	if o.Lifts {
		return removalPrefix + o.Subject()
	}
	return o.Subject()
}

// Order returns the stamp that orders overrides with the same key. A removal is
// ordered by the latest override that it cancels.
func (o *Override) Order() Stamp {
	if o.Lifts {
		return o.Seen
	}
	return o.At
}

// Spent reports whether the override has expired and can no longer cancel any
// other.
func (o *Override) Spent(now time.Time) bool {
	return !now.Before(o.Expires) && !now.Before(o.Seen.Time().Add(Longest))
}

// String formats the override like the command that creates it.
func (o *Override) String() string {
	if o.Retires() {
		return "retire model " + string(o.Model)
	}
	s := string(o.Do)
	if o.Lifts && o.Do == Weight {
		return s + " " + string(o.Region) + " 100%"
	}
	if o.Lifts {
		s = "un" + s
	}
	switch {
	case o.Do == Freeze:
		return s
	case o.Do == Pin && o.Clients.IsValid():
		s += " " + o.Clients.String()
	case o.Do == Pin:
		s += " " + string(o.Model)
	}
	if o.Region != "" {
		s += " " + string(o.Region)
	}
	if o.Do == Weight {
		s += fmt.Sprintf(" %g%%", float64(o.Weight)/10)
	}
	if o.Over > 0 {
		s += " over " + o.Over.String()
	}
	if o.Within > 0 {
		s += " within " + o.Within.String()
	}
	return s
}

// Deadline returns when a drain's Within is over, or the zero time if it has none.
func (o *Override) Deadline() time.Time {
	if o.Within == 0 {
		return time.Time{}
	}
	return o.At.Time().Add(o.Within)
}

// ramp returns the region's remaining weight during a gradual drain, or 0 once
// fully drained.
func (o *Override) ramp(now time.Time) core.Permille {
	left := o.At.Time().Add(o.Over).Sub(now)
	if o.Over <= 0 || left <= 0 {
		return 0
	}
	return max(1, core.Permille(int64(core.Whole)*int64(min(left, o.Over))/int64(o.Over)))
}

// By formats the owner and reason for routing explanations.
func (o *Override) By() string { return "by " + o.Owner + ": " + o.Reason }

// Validate returns an error describing the first invalid field.
func (o *Override) Validate() error {
	if err := o.checkSubject(); err != nil {
		return err
	}
	switch {
	case o.Do == Weight && !o.Lifts && (o.Weight < 0 || o.Weight >= core.Whole):
		return fmt.Errorf("invalid weight %g%%: use 0%% to 99%%, or 100%% to remove the override", float64(o.Weight)/10)
	case o.Over != 0 && (o.Do != Drain || o.Lifts || o.Over < 0 || o.Over > Longest):
		return fmt.Errorf("invalid ramp duration %v: it must be 0 to 31 days, and only a new drain can have one", o.Over)
	case o.Within != 0 && (o.Do != Drain || o.Lifts || o.Within <= o.Over || o.Within > Longest):
		return fmt.Errorf("invalid deadline %v: it must come after the ramp and within 31 days, and only a new drain can have one", o.Within)
	case !o.Lifts && o.Reason == "":
		return errors.New("an override needs a reason, so that other operators know when to remove it")
	case len(o.Reason) > MaxReason:
		return fmt.Errorf("reason has %d bytes; the limit is %d", len(o.Reason), MaxReason)
	case !utf8.ValidString(o.Reason) || strings.ContainsFunc(o.Reason, unicode.IsControl):
		return errors.New("reason must be one line of UTF-8 text without control characters")
	case o.At <= 0 || o.Seen < 0 || o.Seen >= o.At:
		return fmt.Errorf("override timestamp %d must be later than that of the override it replaces, %d, which must not be negative", o.At, o.Seen)
	case o.Lifts && o.Seen == 0:
		return errors.New("no matching override to remove")
	case o.Lifts:
		return nil
	}
	if life := o.Expires.Sub(o.At.Time()); life <= 0 || life > Longest {
		return fmt.Errorf("invalid override duration %s: must be positive and at most %d days", life, Longest/(24*time.Hour))
	}
	return nil
}

func (o *Override) checkSubject() error {
	pins := o.Clients.IsValid() || o.Model != ""
	switch o.Do {
	case Freeze:
		if o.Region != "" || pins {
			return errors.New("a freeze applies to the whole plan and takes no region, clients or model")
		}
		return nil
	case Drain, Weight:
		if pins {
			return fmt.Errorf("a %s applies to a region and takes no clients or model", o.Do)
		}
		return o.Region.Validate()
	case Pin:
		if o.Clients.IsValid() == (o.Model != "") {
			return errors.New("a pin needs either a client prefix or a model, but not both")
		}
		if o.Clients.IsValid() {
			if err := checkClients(o.Clients); err != nil {
				return err
			}
		}
		if o.Lifts && o.Region == "" {
			return nil
		}
		return o.Region.Validate()
	default:
		return fmt.Errorf("unknown override action %q: use drain, weight, pin or freeze", o.Do)
	}
}

// checkClients requires a canonical prefix no longer than /24 or /48.
func checkClients(p netip.Prefix) error {
	if p.Bits() > core.Unit(p.Addr()).Bits() {
		return fmt.Errorf("client prefix %s is too long: resolvers send at most a /%d for IPv4 or a /%d for IPv6", p, core.UnitBits4, core.UnitBits6)
	}
	if p != p.Masked() || p.Addr().Is4In6() {
		return fmt.Errorf("client prefix %s is not in canonical form: use %s", p, netip.PrefixFrom(p.Addr().Unmap(), p.Bits()).Masked())
	}
	return nil
}

// Merge returns the latest override for each owner and key, sorted. It is
// commutative, associative and idempotent, so delivery order and duplicates do
// not matter.
func Merge(a, b []Override) []Override {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y Override) int {
		if c := cmp.Or(cmp.Compare(x.Owner, y.Owner), cmp.Compare(x.Key(), y.Key()), cmp.Compare(y.Order(), x.Order())); c != 0 {
			return c
		}
		// Break timestamp ties deterministically by content.
		return cmp.Compare(fmt.Sprint(y), fmt.Sprint(x))
	})
	return slices.CompactFunc(all, func(x, y Override) bool { return x.Owner == y.Owner && x.Key() == y.Key() })
}
