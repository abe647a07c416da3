package peek

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// Encodings lists the encodings that gRPC clients are offered, as an Accept-Encoding value. [Decode] also supports zstd.
const Encodings = "identity,gzip,deflate"

// ErrEncoding is returned for an encoding that [Decode] does not support.
const ErrEncoding = BodyError("unsupported encoding: use gzip or deflate, or send the request uncompressed")

// Decode returns a reader that decompresses r according to the value of a
// Content-Encoding or grpc-encoding header. It returns r itself if there is
// nothing to decompress. The caller must bound how much it reads.
func Decode(r io.Reader, encoding string) (io.Reader, error) {
	switch strings.ToLower(encoding) {
	case "", "identity":
		return r, nil
	case "gzip", "x-gzip":
		return gzip.NewReader(r)
	case "deflate":
		return zlib.NewReader(r)
	case "zstd":
		return decodeZstd(r)
	default:
		return nil, ErrEncoding
	}
}

const (
	// maxZstdWindow is the largest window that a sender may use in HTTP (RFC 9659 section 3).
	maxZstdWindow = 8 << 20
	// zstdDeposit is how many bytes of a longer body must arrive before the window is allocated. Otherwise a few bytes
	// on each of many slow connections would hold that much memory.
	zstdDeposit = 256 << 10
)

func decodeZstd(r io.Reader) (io.Reader, error) {
	deposit, err := io.ReadAll(io.LimitReader(r, zstdDeposit))
	if err != nil {
		return nil, err
	}
	// With a concurrency of 1 the decoder starts no goroutine, and need not be closed.
	return zstd.NewReader(io.MultiReader(bytes.NewReader(deposit), r),
		zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxZstdWindow))
}
