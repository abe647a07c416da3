package quotafile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// The file consists of header, the records, and a CRC-32 of both. A record is the key, source, day and
// tokens of a quota.Entry. All numbers are big-endian. A monthly count has its month in place of the day, so daily
// ledgers, including those of earlier releases, ignore it as long past.
//
// Of several records for one count, the highest applies, so changes are appended. Zeros first pad the old CRC to a record,
// whose day 0 is long past too. Every append thus leaves a file of the same format, and after a torn one the file is valid up
// to the previous CRC.
const (
	header     = "rhumb-limits 1\n"
	recordSize = 4 * 8
	// maxFileSize is twice the size of the file of two full ledgers.
	maxFileSize = 64 << 20
)

// errForeign means that the path holds something other than daily counts, which must not be replaced.
var errForeign = errors.New("not a file of daily and monthly counts in format 1")

// encode returns a whole file.
func encode(entries []quota.Entry) []byte { return appendRecords([]byte(header), 0, entries) }

// encodeChanges returns what to append to a file. sum is the CRC of all that the file holds.
func encodeChanges(sum uint32, entries []quota.Entry) []byte {
	return appendRecords(make([]byte, recordSize-crc32.Size), sum, entries)
}

// appendRecords appends entries and a CRC to data. sum is the CRC of what comes before data.
func appendRecords(data []byte, sum uint32, entries []quota.Entry) []byte {
	data = slices.Grow(data, len(entries)*recordSize+crc32.Size)
	for _, e := range entries {
		for _, n := range [...]uint64{e.Key, e.Source, uint64(e.Day), uint64(e.DayTokens)} {
			data = binary.BigEndian.AppendUint64(data, n)
		}
	}
	return binary.BigEndian.AppendUint32(data, crc32.Update(sum, crc32.IEEETable, data))
}

// decode returns the entries up to the last valid CRC, and the number of bytes that follow it.
func decode(data []byte) (entries []quota.Entry, ignored int, err error) {
	if n := min(len(data), len(header)); !bytes.HasPrefix([]byte(header), data[:n]) {
		return nil, 0, errForeign
	}
	end, sum := 0, crc32.ChecksumIEEE([]byte(header))
	for at := len(header); at+crc32.Size <= len(data); at += recordSize {
		if binary.BigEndian.Uint32(data[at:]) == sum {
			end = at
		}
		sum = crc32.Update(sum, crc32.IEEETable, data[at:min(at+recordSize, len(data))])
	}
	if end == 0 {
		return nil, 0, errors.New("the file is truncated or corrupt")
	}
	for at := len(header); at < end; at += recordSize {
		field := func(i int) uint64 { return binary.BigEndian.Uint64(data[at+8*i:]) }
		if field(2) > quota.MaxCount || field(3) > quota.MaxCount {
			return nil, 0, fmt.Errorf("record %d is out of range", len(entries)+1)
		}
		entries = append(entries, quota.Entry{Key: field(0), Source: field(1), Day: int64(field(2)), DayTokens: int64(field(3))})
	}
	return entries, len(data) - end - crc32.Size, nil
}

// saved is the result of decode.
type saved struct {
	entries []quota.Entry
	ignored int
}

func load(path string) (s saved, err error) {
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > maxFileSize) {
		return s, errForeign
	}
	data, err := userfile.ReadBytes(path, maxFileSize)
	if err == nil {
		s.entries, s.ignored, err = decode(data)
	}
	return s, err
}

// minGrowth is how much may be appended to a small file before it is written again. A larger one may grow by half.
const minGrowth = 64 << 10

// written describes the file as this process has left it. The zero value is a file that must be written whole.
type written struct {
	info  fs.FileInfo
	size  int64
	whole int64 // the size before any append
	sum   uint32
}

func (w written) isDueWhole() bool {
	return w.info == nil || w.size-w.whole > max(minGrowth, w.whole/2)
}

// writeWhole replaces the file.
func writeWhole(path string, entries []quota.Entry) (written, error) {
	data := encode(entries)
	if err := atomicfile.Save(path, data, 0o600); err != nil {
		return written{}, err
	}
	info, err := os.Stat(path)
	return written{info: info, size: int64(len(data)), whole: int64(len(data)), sum: crc32.ChecksumIEEE(data)}, err
}

// errReplaced means that the file is not as this process has left it.
var errReplaced = errors.New("the file was replaced or removed")

// add appends changed entries to the file.
func (w written) add(path string, entries []quota.Entry) (_ written, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return written{}, errReplaced
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if info, err := f.Stat(); err != nil || !os.SameFile(info, w.info) || info.Size() != w.size {
		return written{}, errReplaced
	}
	data := encodeChanges(w.sum, entries)
	_, err = f.Write(data)
	w.size, w.sum = w.size+int64(len(data)), crc32.Update(w.sum, crc32.IEEETable, data)
	return w, errors.Join(err, f.Sync())
}
