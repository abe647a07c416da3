package link

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Share is a fraction of packets in parts per million. Permille would be too coarse for a
// good backbone's loss rate.
type Share int32

// Whole is 100%.
const Whole Share = 1_000_000

// String formats the share as a percentage, such as "0.5%".
func (p Share) String() string {
	return strconv.FormatFloat(float64(p)/1e4, 'f', -1, 64) + "%"
}

// Sample describes the syntax for error messages.
func (Share) Sample() string { return "a percentage, such as 0.5%" }

// MarshalText implements [encoding.TextMarshaler].
func (p Share) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText parses a percentage, such as "0.5%".
func (p *Share) UnmarshalText(text []byte) error {
	number, isPercent := strings.CutSuffix(string(text), "%")
	f, err := strconv.ParseFloat(number, 64)
	if !isPercent || err != nil || !(f >= 0 && f <= 100) {
		return fmt.Errorf("%q is not a percentage from 0%% to 100%%, such as 0.5%%", text)
	}
	*p = Share(math.Round(f * 1e4))
	return nil
}

// Rate is a bandwidth in bits per second.
type Rate int64

// maxRate is the highest rate that a link may have. It is far above what user-space forwarding can
// reach, yet low enough that calculations of transmission time do not overflow 64 bits.
const maxRate Rate = 100 * gbit

const (
	kbit Rate = 1000
	mbit      = 1000 * kbit
	gbit      = 1000 * mbit
)

// units lists the rate suffixes, largest first.
var units = [...]struct {
	name string
	is   Rate
}{{"Gbit", gbit}, {"Mbit", mbit}, {"kbit", kbit}, {"bit", 1}}

// String formats the rate in the largest unit that divides it, such as "100Mbit".
func (r Rate) String() string {
	for _, u := range units {
		if r >= u.is && r%u.is == 0 {
			return strconv.FormatInt(int64(r/u.is), 10) + u.name
		}
	}
	return strconv.FormatInt(int64(r), 10) + "bit"
}

// Sample describes the syntax for error messages.
func (Rate) Sample() string { return "a rate in bits per second, like 100Mbit" }

// MarshalText implements [encoding.TextMarshaler].
func (r Rate) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText parses a number followed by bit, kbit, Mbit or Gbit, such as "1.5Mbit".
func (r *Rate) UnmarshalText(text []byte) error {
	for _, u := range units {
		number, ok := strings.CutSuffix(string(text), u.name)
		if !ok {
			continue
		}
		f, err := strconv.ParseFloat(number, 64)
		if err != nil || !(f >= 0 && f*float64(u.is) <= float64(maxRate)) {
			break
		}
		*r = Rate(math.Round(f * float64(u.is)))
		return nil
	}
	return fmt.Errorf("%q is not a rate from 0bit to %v, like 100Mbit", text, maxRate)
}
