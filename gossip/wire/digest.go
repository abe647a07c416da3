package wire

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"hash/fnv"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// MaxLoad caps the load in a digest. Load is in thousandths of the capacity,
	// so the cap is 1,000 times the capacity.
	MaxLoad = 1_000_000
	// maxDigestSlots is the largest possible total of slots in a status, in thousandths of a slot.
	maxDigestSlots = uint64(core.MaxModels) * uint64(MaxSlots)
)

// DigestOf returns the digest of a status: a summary that is small enough for members to relay, from
// which they can tell that they missed the status itself.
func DigestOf(s *core.Status) *Digest {
	d := &Digest{Region: string(s.Region), Draining: s.Draining, Stopping: s.Stopping, Endpoints: hashEndpoints(s.Endpoints)}
	d.Roster = binary.LittleEndian.Uint64(s.Roster[:])
	d.Caches = hashCacheLevels(s.Models)
	var requests uint64
	for i := range s.Models {
		d.Slots += uint64(max(0, s.Models[i].Slots))
		requests += uint64(s.Models[i].InFlight) + uint64(s.Models[i].Queued)
	}
	switch {
	case d.Slots > 0:
		// Slots and Load are both in thousandths, hence the factor of a million.
		d.Load = uint32(min(requests*1_000_000/d.Slots, MaxLoad))
	case requests > 0:
		d.Load = MaxLoad
	}
	return d
}

// hashCacheLevels returns a value that changes with any model's [cacheLevel], and is 0 if all are.
func hashCacheLevels(models []core.ModelStatus) (sum uint32) {
	for i := range models {
		if level := cacheLevel(&models[i]); level > 0 {
			sum = crc32.Update(sum, crc32.IEEETable, append([]byte(models[i].Name), level))
		}
	}
	return sum
}

// cacheLevel returns the tenths of a model's caches that conversations need. Caches without room are all at one level.
func cacheLevel(m *core.ModelStatus) byte {
	const full = 10
	switch {
	case m.CacheTokens == 0:
		return 0
	case m.HeldBack > 0:
		return full
	default:
		return byte(min(full, full*m.ContextTokens/m.CacheTokens))
	}
}

// hashEndpoints returns the 64-bit FNV-1a hash of the endpoints in order. Each is encoded
// deterministically and prefixed with the low byte of its length as a separator.
func hashEndpoints(all []core.Endpoint) uint64 {
	h := fnv.New64a()
	for i := range all {
		b, _ := deterministic.Marshal(encodeEndpoint(&all[i])) // fails only for a host that no valid status has
		_, _ = h.Write([]byte{byte(len(b))})
		_, _ = h.Write(b)
	}
	return h.Sum64()
}

// EncodeDigest validates and encodes a DIGEST payload.
func EncodeDigest(d *Digest) ([]byte, error) {
	return encode("status digest", d, unlimited, checkDigest)
}

// DecodeDigest reads the payload of a DIGEST body. The result shares no memory
// with b.
func DecodeDigest(b []byte) (*Digest, error) {
	return decode("status digest", b, &Digest{}, maxMessage, checkDigest)
}

func checkDigest(d *Digest) error {
	if err := core.RegionID(d.GetRegion()).Validate(); err != nil {
		return err
	}
	switch {
	case d.GetSlots() > maxDigestSlots:
		return fmt.Errorf("capacity of %d thousandths of a slot, at most %d allowed", d.GetSlots(), maxDigestSlots)
	case d.GetLoad() > MaxLoad:
		return fmt.Errorf("load of %d thousandths of capacity, at most %d allowed", d.GetLoad(), MaxLoad)
	}
	return nil
}

// EncodeHeld encodes a relayed record. The caller must keep the envelope within MaxEnvelope.
func EncodeHeld(h *Held) ([]byte, error) {
	return encode("record", h, unlimited)
}

// HeldOverhead is the maximum number of bytes that a Held message adds to the envelope that it wraps:
// two tags, a 2-byte length and a 5-byte age. The bound is valid for envelopes of up to 16 KiB and ages
// below 2³⁵ ms (a year).
const HeldOverhead = 1 + 2 + 1 + 5

// DecodeHeld decodes a relayed record without parsing its envelope.
func DecodeHeld(b []byte) (*Held, error) {
	const most = MaxEnvelope + 32
	return decode("record", b, &Held{}, most, func(h *Held) error {
		if len(h.GetEnvelope()) == 0 || len(h.GetEnvelope()) > MaxEnvelope {
			return fmt.Errorf("envelope of %d bytes, want 1 to %d", len(h.GetEnvelope()), MaxEnvelope)
		}
		return nil
	})
}

// EncodeWant encodes a status request.
func EncodeWant(w *Want) ([]byte, error) {
	return encode("status request", w, unlimited)
}

// DecodeWant reads a request for a status.
func DecodeWant(b []byte) (*Want, error) {
	return decode("status request", b, &Want{}, maxMessage, func(w *Want) error {
		if err := checkOrigin(w.GetOrigin()); err != nil {
			return err
		}
		if err := checkOrigin(w.GetFrom()); err != nil {
			return fmt.Errorf("sender name: %w", err)
		}
		return nil
	})
}
