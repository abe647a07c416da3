package usagefile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"strconv"

	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// searchedBytes bounds a search to about 250,000 records, because a director waits only briefly for it.
const searchedBytes = 128 << 20

// Find returns the records with a request ID or trace ID, from the latest part of a usage file and its rotated files. It skips
// files that it cannot read.
func Find(path, id string) (found []usage.Record) {
	series := totals.Series(path)
	paths := []string{path}
	numbers, _ := series.Numbers()
	for _, number := range slices.Backward(numbers) {
		paths = append(paths, series.Rotated(number))
	}
	left := int64(searchedBytes)
	for _, path := range paths {
		if left <= 0 {
			break
		}
		left -= searchEnd(path, left, []byte(strconv.Quote(id)), func(r *usage.Record) {
			if r.ID == id || r.TraceID == id {
				found = append(found, *r)
			}
		})
	}
	return found
}

// searchEnd passes on the records that contain text among the last bytes of a file, and returns how many bytes it has searched.
func searchEnd(path string, most int64, text []byte, found func(*usage.Record)) int64 {
	const longestLine = 64 << 10
	file, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil {
		return 0
	}
	size := min(info.Size(), most)
	lines := bufio.NewReaderSize(io.NewSectionReader(file, info.Size()-size, size), longestLine)
	for err == nil || errors.Is(err, bufio.ErrBufferFull) {
		var line []byte
		line, err = lines.ReadSlice('\n')
		if bytes.Contains(line, text) { // far quicker than decoding each line
			_, _, _ = usage.ReadRecords(bytes.NewReader(line), found) // a partial line is no record
		}
	}
	return size
}
