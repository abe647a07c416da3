package client

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
)

func TestDecodeZstd(t *testing.T) {
	const limit = 1 << 20
	// Like Codex, this compresses a stream, so the frame declares a window and no size.
	compress := func(plain []byte, window int) []byte {
		var out bytes.Buffer
		w, err := zstd.NewWriter(&out, zstd.WithWindowSize(window), zstd.WithEncoderConcurrency(1))
		if err != nil {
			t.Fatal(err)
		}
		_, err = w.Write(plain)
		if err := errors.Join(err, w.Flush(), w.Close()); err != nil {
			t.Fatal(err)
		}
		return out.Bytes()
	}
	small, random := []byte(`{"model":"m"}`), make([]byte, limit)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random) // never fails
	invalid := peek.BodyError("the request is not valid zstd data")
	for name, c := range map[string]struct {
		body, want []byte
		err        error
	}{
		"small":            {compress(small, 2<<20), small, nil},
		"at the limit":     {compress(random, 8<<20), random, nil},
		"above the limit":  {compress(make([]byte, limit+1), 2<<20), nil, ErrTooLarge},
		"oversized window": {compress(random, 16<<20), nil, errZstdWindow},
		"truncated":        {compress(random, 2<<20)[:limit/2], nil, invalid},
		"not compressed":   {small, nil, invalid},
	} {
		var got bytes.Buffer
		_, err := decode(&got, bytes.NewReader(c.body), "zstd", limit)
		if !errors.Is(err, c.err) {
			t.Errorf("%s: error %v, want %v", name, err, c.err)
		} else if err == nil && !bytes.Equal(got.Bytes(), c.want) {
			t.Errorf("%s: the content differs", name)
		}
	}
}
