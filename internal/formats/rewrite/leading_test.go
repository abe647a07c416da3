package rewrite_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rhumb-lb/rhumb/internal/formats/rewrite"
)

func frameFields(fields ...[]byte) []byte {
	message := slices.Concat(fields...)
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
}

func fieldOf(number protowire.Number, text string) []byte {
	return protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), text)
}

func TestLeadingFieldsEndBeforeTheTensors(t *testing.T) {
	upper := func(start []byte) []byte { return bytes.ReplaceAll(start, []byte("id"), []byte("ID")) }
	long, tensor := fieldOf(4, strings.Repeat("x", 100<<10)), fieldOf(7, "id")
	in, want := frameFields(long, fieldOf(4, "id"), tensor), frameFields(long, fieldOf(4, "ID"), tensor)
	if got, err := io.ReadAll(rewrite.LeadingFields(bytes.NewReader(slices.Concat(in, in)), upper)); err != nil || !bytes.Equal(got, slices.Concat(want, want)) {
		t.Errorf("got %d bytes, %v", len(got), err)
	}
	_, err := io.ReadAll(rewrite.LeadingFields(bytes.NewReader(frameFields(fieldOf(4, strings.Repeat("x", 1<<20)))), upper))
	if err == nil || !strings.Contains(err.Error(), "1 MiB") {
		t.Errorf("parameters past the limit: %v", err)
	}
}

func FuzzLeadingFields(f *testing.F) {
	f.Add(frameFields(fieldOf(1, "llama"), fieldOf(4, "id"), fieldOf(7, "tensor")))
	f.Fuzz(func(t *testing.T, in []byte) {
		got, _ := io.ReadAll(rewrite.LeadingFields(bytes.NewReader(in), func(start []byte) []byte { return start }))
		if !bytes.HasPrefix(in, got) {
			t.Errorf("%x became %x without an edit", in, got)
		}
	})
}
