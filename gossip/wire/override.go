package wire

import (
	"fmt"
	"net/netip"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// EncodeOverride validates an override and returns the record body to sign. Records are normally
// ordered by their publisher's epoch, a restart counter. Operators have no such counter, so the
// override's timestamp is used as the epoch.
func EncodeOverride(o *override.Override) (*Body, error) {
	if err := checkOverride(o); err != nil {
		return nil, err
	}
	m := &Override{
		Do: string(o.Do), Region: string(o.Region), Model: string(o.Model), Weight: uint32(o.Weight), Lifts: o.Lifts,
		Reason: o.Reason, At: uint64(o.At), Seen: uint64(o.Seen), Over: uint64(o.Over.Microseconds()),
		Within: uint64(o.Within.Microseconds()),
	}
	if o.Clients.IsValid() {
		m.Clients = o.Clients.String()
	}
	if !o.Expires.IsZero() {
		m.Expires = uint64(o.Expires.UnixMicro())
	}
	payload, err := deterministic.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode override: %w", err)
	}
	return &Body{Kind: Kind_OVERRIDE, Origin: o.Owner, Epoch: uint64(o.Order()), Version: 1, Key: o.Key(), Payload: payload}, nil
}

// DecodeOverride decodes an override. It rejects a body whose key or epoch does not match the
// content, since such a record could be impossible to supersede or could replace an unrelated
// override.
func DecodeOverride(body *Body) (*override.Override, error) {
	m := &Override{}
	if err := proto.Unmarshal(body.GetPayload(), m); err != nil {
		return nil, fmt.Errorf("decode override: %w", err)
	}
	o := &override.Override{
		Do: override.Do(m.GetDo()), Region: core.RegionID(m.GetRegion()), Model: core.ModelName(m.GetModel()), Lifts: m.GetLifts(),
		Weight: core.Permille(min(m.GetWeight(), uint32(core.Whole))), Reason: m.GetReason(), Owner: body.GetOrigin(),
	}
	for _, at := range []uint64{m.GetAt(), m.GetSeen(), m.GetExpires(), m.GetOver()} {
		if at >= MaxEpoch {
			return nil, fmt.Errorf("decode override: time of %d µs is out of range; it must be below 2^62", at)
		}
	}
	o.At, o.Seen = override.Stamp(m.GetAt()), override.Stamp(m.GetSeen())
	if longest := max(m.GetOver(), m.GetWithin()); longest > uint64(override.Longest.Microseconds()) {
		return nil, fmt.Errorf("decode override: ramp or deadline of %d µs is too long; at most %v is allowed", longest, override.Longest)
	}
	o.Within = time.Duration(m.GetWithin()) * time.Microsecond
	o.Over = time.Duration(m.GetOver()) * time.Microsecond
	if m.GetExpires() != 0 {
		o.Expires = time.UnixMicro(int64(m.GetExpires())).UTC()
	}
	if m.GetClients() != "" {
		var err error
		if o.Clients, err = netip.ParsePrefix(m.GetClients()); err != nil {
			return nil, fmt.Errorf("decode override: %w", err)
		}
	}
	if err := checkOverride(o); err != nil {
		return nil, fmt.Errorf("decode override: %w", err)
	}
	if body.GetKey() != o.Key() || body.GetEpoch() != uint64(o.Order()) {
		return nil, fmt.Errorf("decode override: record key %q and epoch %d do not match override %q", body.GetKey(), body.GetEpoch(), o.Key())
	}
	return o, nil
}

func checkOverride(o *override.Override) error {
	if o.Model != "" {
		if err := checkModelName(string(o.Model)); err != nil {
			return err
		}
	}
	return o.Validate()
}
