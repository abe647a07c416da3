package director

import (
	"encoding/binary"
	"net/netip"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// digest hashes a sequence of values unambiguously: strings carry their length.
// xxHash64 is fast and well mixed, and the same on every machine.
type digest struct {
	h *xxhash.Digest
	// Numbers are buffered, because a table has hundreds of thousands.
	n   int
	buf [512]byte
}

func newDigest() *digest { return &digest{h: xxhash.New()} }

func (d *digest) num(n uint64) {
	if d.n == len(d.buf) {
		d.flush()
	}
	binary.LittleEndian.PutUint64(d.buf[d.n:], n)
	d.n += 8
}

func (d *digest) flush() {
	_, _ = d.h.Write(d.buf[:d.n]) // never fails
	d.n = 0
}

func (d *digest) str(s string) {
	d.num(uint64(len(s)))
	d.flush()
	_, _ = d.h.WriteString(s)
}

func (d *digest) sum() uint64 {
	d.flush()
	return d.h.Sum64()
}

// key is a cheaper digest for short per-request inputs. A key and a digest of the same values give
// the same hash.
type key []byte

// keySize fits most keys without a heap allocation.
const keySize = 128

func (k key) num(n uint64) key { return binary.LittleEndian.AppendUint64(k, n) }
func (k key) str(s string) key { return append(k.num(uint64(len(s))), s...) }
func (k key) sum() uint64      { return xxhash.Sum64(k) }

func (k key) unit(unit netip.Prefix) key {
	a := unit.Addr().As16()
	return append(k, a[:]...).num(uint64(unit.Bits() + 1))
}

// Bucket hashes a model and client prefix to a bucket. It has no other input, so a client keeps its region while
// the split is stable.
func Bucket(model core.ModelName, unit netip.Prefix) int {
	return int(make(key, 0, keySize).str(string(model)).unit(unit).sum() % rowEntries)
}
