package cachecopy

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// Entry is one entry of the prefix index.
type Entry struct {
	Key    uint64
	Stored uint32 // in Unix seconds
	Owner  uint8
}

// entryBytes is the size of an encoded Entry, whose fields are in order and little-endian.
const entryBytes = 8 + 4 + 1

func encodeEntries(entries []Entry) []byte {
	data := make([]byte, 0, len(entries)*entryBytes)
	for _, e := range entries {
		data = binary.LittleEndian.AppendUint64(data, e.Key)
		data = binary.LittleEndian.AppendUint32(data, e.Stored)
		data = append(data, e.Owner)
	}
	return data
}

func decodeEntries(data []byte) ([]Entry, error) {
	if len(data)%entryBytes != 0 {
		return nil, fmt.Errorf("the index entries have %d bytes, which is not a multiple of %d", len(data), entryBytes)
	}
	entries := make([]Entry, 0, len(data)/entryBytes)
	for encoded := range slices.Chunk(data, entryBytes) {
		entries = append(entries, Entry{
			Key:    binary.LittleEndian.Uint64(encoded),
			Stored: binary.LittleEndian.Uint32(encoded[8:]),
			Owner:  encoded[12],
		})
	}
	return entries, nil
}
