package changeset

import (
	"encoding/binary"
	"slices"
)

// idSize is the size in bytes of an entry's ID and of a bucket's sum.
const idSize = 8

// Sums returns a hash of each bucket, from which another member learns where its set differs.
func (s *Set) Sums() []byte {
	sums := make([]byte, 0, Buckets*idSize)
	for i := range Buckets {
		sums = binary.BigEndian.AppendUint64(sums, s.bucket(i).sum)
	}
	return sums
}

// Holdings lists the IDs of all entries that a member holds in some buckets.
type Holdings map[int][]byte

// Holdings returns what s holds in the buckets in which another set, given by its sums, may have more. It stops after
// limit buckets. Callers vary first, so that requests to several members do not fetch the same entries.
func (s *Set) Holdings(sums []byte, first, limit int) Holdings {
	if len(sums) != Buckets*idSize {
		return nil
	}
	held := Holdings{}
	for n := 0; n < Buckets && len(held) < limit; n++ {
		i := (first + n) % Buckets
		b := s.bucket(i)
		if theirs := binary.BigEndian.Uint64(sums[i*idSize:]); theirs == 0 || theirs == b.sum {
			continue
		}
		ids := make([]byte, 0, len(b.records)*idSize)
		for _, current := range b.records {
			for _, e := range current {
				ids = binary.BigEndian.AppendUint64(ids, e.id)
			}
		}
		held[i] = ids
	}
	return held
}

// Beyond returns entries of s that another member lacks in the buckets of its holdings, until they have about size bytes
// when packed.
func (s *Set) Beyond(theirs Holdings, size int) (missing []*Entry) {
	const overhead = 32 // of an entry in a batch
	certs := map[string]bool{}
	for i, ids := range theirs {
		if i < 0 || i >= Buckets || len(ids)%idSize != 0 {
			continue
		}
		held := make(map[uint64]bool, len(ids)/idSize)
		for id := range slices.Chunk(ids, idSize) {
			held[binary.BigEndian.Uint64(id)] = true
		}
		for _, current := range s.bucket(i).records {
			for _, e := range current {
				if held[e.id] {
					continue
				}
				if size <= 0 {
					return missing
				}
				missing, size = append(missing, e), size-len(e.body)-len(e.sig)-overhead
				if cert := e.cert.Value(); !certs[cert] {
					certs[cert], size = true, size-len(cert)
				}
			}
		}
	}
	return missing
}
