package wire

import (
	"errors"
	"fmt"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
)

const (
	// slotFields is the number of values that describe one slot in UsageEntry.slots.
	slotFields = 3
	// maxSlotAge is the age in milliseconds at which a slot has expired and is no longer sent.
	maxSlotAge = 60_000
)

// EncodeUsage encodes the payload of a USAGE record.
func EncodeUsage(m *quota.Message) ([]byte, error) {
	u := &Usage{Boot: m.Boot, Seq: m.Seq, Clock: uint64(m.Clock), Sent: uint64(m.Sent)}
	for _, e := range m.Entries {
		x := &UsageEntry{
			Key: e.Key, Source: e.Source, Day: uint64(e.Day), DayTokens: uint64(e.DayTokens),
			Open: uint64(e.Open), Reserved: uint64(e.Reserved), Ceiling: uint64(e.Ceiling),
		}
		for _, s := range e.Slots {
			if age := m.Clock - s.At; age < maxSlotAge {
				x.Slots = append(x.Slots, uint64(age), uint64(s.Requests), uint64(s.Tokens))
			}
		}
		u.Entries = append(u.Entries, x)
	}
	if a := m.Ask; a != nil {
		u.Ask = &UsageAsk{Id: a.ID, Since: a.Since, From: a.From, Known: map[uint64]uint64{}}
		for source, total := range a.Known {
			u.Ask.Known[source] = uint64(total)
		}
	}
	if p := m.Page; p != nil {
		u.Page = &UsagePage{Id: p.ID, Next: p.Next}
	}
	return encode("usage", u, unlimited, checkUsage)
}

// DecodeUsage decodes and validates the payload of a USAGE record.
func DecodeUsage(b []byte) (*quota.Message, error) {
	u, err := decode("usage", b, &Usage{}, MaxPayload, checkUsage)
	if err != nil {
		return nil, err
	}
	m := &quota.Message{Boot: u.GetBoot(), Seq: u.GetSeq(), Clock: int64(u.GetClock()), Sent: int64(u.GetSent())}
	for _, x := range u.GetEntries() {
		e := quota.Entry{
			Key: x.GetKey(), Source: x.GetSource(), Day: int64(x.GetDay()), DayTokens: int64(x.GetDayTokens()),
			Open: int64(x.GetOpen()), Reserved: int64(x.GetReserved()), Ceiling: int64(x.GetCeiling()),
		}
		for s := x.GetSlots(); len(s) > 0; s = s[slotFields:] {
			e.Slots = append(e.Slots, quota.Slot{At: m.Clock - int64(s[0]), Requests: int64(s[1]), Tokens: int64(s[2])})
		}
		m.Entries = append(m.Entries, e)
	}
	if a := u.GetAsk(); a != nil {
		m.Ask = &quota.Ask{ID: a.GetId(), Since: a.GetSince(), From: a.GetFrom(), Known: map[uint64]int64{}}
		for source, total := range a.GetKnown() {
			m.Ask.Known[source] = int64(min(total, quota.MaxCount))
		}
	}
	if p := u.GetPage(); p != nil {
		m.Page = &quota.Page{ID: p.GetId(), Next: p.GetNext()}
	}
	return m, nil
}

func checkUsage(u *Usage) error {
	if max(u.GetClock(), u.GetSent()) > quota.MaxCount {
		return errors.New("clock or sent is out of range")
	}
	for i, x := range u.GetEntries() {
		if max(x.GetDay(), x.GetDayTokens(), x.GetOpen(), x.GetReserved(), x.GetCeiling()) > quota.MaxCount {
			return fmt.Errorf("entry %d has a count above %d", i, uint64(quota.MaxCount))
		}
		if len(x.GetSlots())%slotFields != 0 {
			return fmt.Errorf("entry %d: the slots field has %d values, want a multiple of %d", i, len(x.GetSlots()), slotFields)
		}
		for s := x.GetSlots(); len(s) > 0; s = s[slotFields:] {
			if s[0] >= maxSlotAge || s[0] > u.GetClock() || max(s[1], s[2]) > quota.MaxCount {
				return fmt.Errorf("entry %d has a slot whose age or counts are out of range", i)
			}
		}
	}
	return nil
}
