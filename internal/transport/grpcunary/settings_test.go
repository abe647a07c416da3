package grpcunary_test

import (
	"bufio"
	"bytes"
	"io"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/transport/grpcunary"
)

func FuzzExchangeSettings(f *testing.F) {
	const ack, goAway = "\x00\x00\x00\x04\x01\x00\x00\x00\x00", "\x00\x00\x08\x07\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	f.Add([]byte(grpcunary.EmptySettings + ack))
	f.Add([]byte(ack + goAway))
	f.Add([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
	f.Fuzz(func(t *testing.T, response []byte) {
		err := grpcunary.ExchangeSettings(io.Discard, bufio.NewReader(bytes.NewReader(response)), true)
		if err == nil && (!bytes.Contains(response, []byte(ack[:4])) || string(response) == ack+goAway) {
			t.Errorf("%q passes", response)
		}
	})
}
