package keeper

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// The file consists of header, the records, and a CRC-32 of both. A record is the key, source, day and
// tokens of a quota.Entry. All numbers are big-endian. A monthly count has its month in place of the day, so daily
// ledgers, including those of earlier releases, ignore it as long past.
const (
	header     = "rhumb-limits 1\n"
	recordSize = 4 * 8
	// maxFileSize is twice the size of the file of two full ledgers.
	maxFileSize = 64 << 20
)

// errForeign means that the path holds something other than daily counts, which must not be replaced.
var errForeign = errors.New("not a file of daily and monthly counts in format 1")

func encode(entries []quota.Entry) []byte {
	data := append(make([]byte, 0, len(header)+len(entries)*recordSize+crc32.Size), header...)
	for _, e := range entries {
		for _, n := range [...]uint64{e.Key, e.Source, uint64(e.Day), uint64(e.DayTokens)} {
			data = binary.BigEndian.AppendUint64(data, n)
		}
	}
	return binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data))
}

func decode(data []byte) ([]quota.Entry, error) {
	if n := min(len(data), len(header)); !bytes.HasPrefix([]byte(header), data[:n]) {
		return nil, errForeign
	}
	end := len(data) - crc32.Size
	if end < len(header) || (end-len(header))%recordSize != 0 || crc32.ChecksumIEEE(data[:end]) != binary.BigEndian.Uint32(data[end:]) {
		return nil, errors.New("the file is truncated or corrupt")
	}
	var entries []quota.Entry
	for r := data[len(header):end]; len(r) > 0; r = r[recordSize:] {
		field := func(i int) uint64 { return binary.BigEndian.Uint64(r[8*i:]) }
		if field(2) > quota.MaxCount || field(3) > quota.MaxCount {
			return nil, fmt.Errorf("record %d is out of range", len(entries)+1)
		}
		entries = append(entries, quota.Entry{Key: field(0), Source: field(1), Day: int64(field(2)), DayTokens: int64(field(3))})
	}
	return entries, nil
}

func load(path string) ([]quota.Entry, error) {
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > maxFileSize) {
		return nil, errForeign
	}
	data, err := userfile.ReadBytes(path, maxFileSize)
	if err != nil {
		return nil, err
	}
	return decode(data)
}
