// Package override is an operator's word that goes before what the fleet would do by
// itself: to drain a region, to weigh it, to pin clients or a model to one, to freeze
// the plan. It says how words of several operators are merged and which of them hold,
// as pure functions, so that directors, agents and the simulator agree.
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

	"github.com/rhumb-lb/rhumb/regions"
)

// Do is what a word asks for.
type Do string

// What can be asked for.
const (
	Drain  Do = "drain"  // Region takes no new clients
	Weight Do = "weight" // Region gets Weight of what the plan would give it
	Pin    Do = "pin"    // Clients, or those of Model, go to Region while it is fit
	Freeze Do = "freeze" // the plan stays as it is, but for failover
)

const (
	// Longest is the longest that a word can hold. What is to stay for more than a month
	// belongs into a configuration, where others look for it.
	Longest = 31 * 24 * time.Hour

	// MaxReason is the most bytes of a reason: a line of text. With it a record has about
	// 400 bytes, so that members pass it on in their packets.
	MaxReason = 200

	// Ahead is by how much a word may be ahead of who hears of it. Clocks that are kept
	// by NTP differ by milliseconds; a word of next year would win over all others till
	// then.
	Ahead = time.Minute
)

// Stamp is a moment of a hybrid logical clock (Kulkarni et al., 2014): microseconds
// since 1970, but always after what its writer had seen. So an answer comes after what
// it answers, whosever clock is behind.
type Stamp int64

// Next is the stamp of who speaks now and has seen others up to seen.
func Next(now time.Time, seen Stamp) Stamp { return max(Stamp(now.UnixMicro()), seen+1) }

// Time is the stamp as people read it.
func (s Stamp) Time() time.Time { return time.UnixMicro(int64(s)).UTC() }

// MarshalText gives the stamp as RFC 3339, to the microsecond.
func (s Stamp) MarshalText() ([]byte, error) { return s.Time().MarshalText() }

// UnmarshalText reads what MarshalText gives.
func (s *Stamp) UnmarshalText(b []byte) error {
	var t time.Time
	err := t.UnmarshalText(b)
	*s = Stamp(t.UnixMicro())
	return err
}

// Override is one operator's word on one subject. It is immutable.
type Override struct {
	Do Do `json:"do"`
	// Region is the one that is drained or weighed, or where the pin leads.
	Region regions.ID `json:"region,omitempty"`
	// Clients or Model is what is pinned.
	Clients netip.Prefix      `json:"clients,omitzero"`
	Model   regions.ModelName `json:"model,omitempty"`
	Weight  regions.Permille  `json:"weight_permille,omitempty"` // of a weight; else 0
	// Over is the time of a drain's ramp: so long the region gets ever fewer new clients, then none.
	Over time.Duration `json:"over,omitzero"`
	// Lifts says that it only ends what it has seen.
	Lifts bool `json:"lifts,omitempty"`

	Owner  string `json:"owner"` // the operator's name, by the certificate
	Reason string `json:"reason"`
	At     Stamp  `json:"at"`
	// Seen is the newest word on the subject that its owner knew: all up to there end
	// with this one.
	Seen    Stamp     `json:"seen,omitzero"`
	Expires time.Time `json:"expires,omitzero"` // zero for a lift, which holds for as long as what it ends could
}

// Subject is what the word is about. Words on different subjects leave each other alone.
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

// lift is what begins the key of a lift.
const lift = "end "

// Key is what newer words of the same owner replace. A lift replaces no word, lest one
// that its owner had not seen go with it.
func (o *Override) Key() string {
	if o.Lifts {
		return lift + o.Subject()
	}
	return o.Subject()
}

// Order is by what of two words with one key the newer is told: a lift is as new as what
// it ends.
func (o *Override) Order() Stamp {
	if o.Lifts {
		return o.Seen
	}
	return o.At
}

// Spent reports that a word has no effect any more, neither by itself nor on others.
func (o *Override) Spent(now time.Time) bool {
	return !now.Before(o.Expires) && !now.Before(o.Seen.Time().Add(Longest))
}

// String is the word as a command that would say it.
func (o *Override) String() string {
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
	return s
}

// ramp is the weight of a region while its drain begins, 0 from when it is whole.
func (o *Override) ramp(now time.Time) regions.Permille {
	left := o.At.Time().Add(o.Over).Sub(now)
	if o.Over <= 0 || left <= 0 {
		return 0
	}
	return max(1, regions.Permille(int64(regions.Whole)*int64(min(left, o.Over))/int64(o.Over)))
}

// By says whose word it is and why, for the reasons of decisions.
func (o *Override) By() string { return "by " + o.Owner + ": " + o.Reason }

// Validate reports what of a word makes no sense, and what to say instead.
func (o *Override) Validate() error {
	if err := o.checkSubject(); err != nil {
		return err
	}
	switch {
	case o.Do == Weight && !o.Lifts && (o.Weight < 0 || o.Weight >= regions.Whole):
		return fmt.Errorf("invalid weight %g%%: use 0%% to 99%%, or 100%% to remove the override", float64(o.Weight)/10)
	case o.Over != 0 && (o.Do != Drain || o.Lifts || o.Over < 0 || o.Over > Longest):
		return fmt.Errorf("invalid ramp duration %v: only a new drain can have one, of up to 31 days", o.Over)
	case !o.Lifts && o.Reason == "":
		return errors.New("an override needs a reason, so that other operators know when to remove it")
	case len(o.Reason) > MaxReason:
		return fmt.Errorf("reason has %d bytes; the limit is %d", len(o.Reason), MaxReason)
	case !utf8.ValidString(o.Reason) || strings.ContainsFunc(o.Reason, unicode.IsControl):
		return errors.New("reason must be one line of UTF-8 text without control characters")
	case o.At <= 0 || o.Seen < 0 || o.Seen >= o.At:
		return fmt.Errorf("override timestamp %d must be later than its seen timestamp %d, which must not be negative", o.At, o.Seen)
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

// checkClients holds a prefix to what can be told apart.
func checkClients(p netip.Prefix) error {
	if p.Bits() > regions.Unit(p.Addr()).Bits() {
		return fmt.Errorf("client prefix %s is too long: resolvers send at most a /%d for IPv4 or a /%d for IPv6", p, regions.UnitBits4, regions.UnitBits6)
	}
	if p != p.Masked() || p.Addr().Is4In6() {
		return fmt.Errorf("client prefix %s is not in canonical form: use %s", p, netip.PrefixFrom(p.Addr().Unmap(), p.Bits()).Masked())
	}
	return nil
}

// Merge gives the newest word of each owner and key, in a fixed order. It is
// commutative, associative and idempotent, so that it does not matter who hears what
// from whom, and how often.
func Merge(a, b []Override) []Override {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(x, y Override) int {
		if c := cmp.Or(cmp.Compare(x.Owner, y.Owner), cmp.Compare(x.Key(), y.Key()), cmp.Compare(y.Order(), x.Order())); c != 0 {
			return c
		}
		// Two words of one stamp can't be told apart by time; their text decides.
		return cmp.Compare(fmt.Sprint(y), fmt.Sprint(x))
	})
	return slices.CompactFunc(all, func(x, y Override) bool { return x.Owner == y.Owner && x.Key() == y.Key() })
}
