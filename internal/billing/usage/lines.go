package usage

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
)

// maxLine is the longest line that can be a record. A record takes about 500 bytes.
const maxLine = 64 << 10

// ReadRecords calls found for each record in a usage file. It skips blank lines, and returns the
// number of other lines that are not records, along with the line number of the first.
func ReadRecords(r io.Reader, found func(*Record)) (bad, firstBad int, err error) {
	in := bufio.NewReaderSize(r, maxLine)
	for number := 1; err == nil; number++ {
		var line []byte
		line, err = in.ReadSlice('\n')
		long := false
		for ; errors.Is(err, bufio.ErrBufferFull); long = true {
			_, err = in.ReadSlice('\n')
		}
		var rec Record
		switch line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\ufeff"))); {
		case !long && len(line) == 0:
		case !long && json.Unmarshal(line, &rec) == nil && rec.valid():
			found(&rec)
		default:
			if bad++; bad == 1 {
				firstBad = number
			}
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return bad, firstBad, err
}

// maxTokens is far more than any request uses. A larger count could overflow a sum.
const maxTokens = 1 << 40

func (r *Record) valid() bool {
	return !r.Time.IsZero() && r.Outcome != "" && min(r.Input, r.Cached, r.Output) >= 0 && max(r.Input, r.Cached, r.Output) <= maxTokens
}
