package peek

import (
	"compress/gzip"
	"compress/zlib"
	"io"
	"strings"
)

// Encodings lists the encodings that [Decode] supports, as an Accept-Encoding value.
const Encodings = "identity,gzip,deflate"

// ErrEncoding is returned for an encoding that is not one of [Encodings].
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
	default:
		return nil, ErrEncoding
	}
}
