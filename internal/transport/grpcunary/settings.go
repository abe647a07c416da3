package grpcunary

import (
	"bufio"
	"errors"
	"io"

	"golang.org/x/net/http2"
)

// A client begins a connection with Preface and a frame of settings, such as EmptySettings.
const (
	Preface       = http2.ClientPreface
	EmptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
)

var errSettingsGoAway = errors.New("the server is closing the connection")

// ExchangeSettings has an HTTP/2 server acknowledge empty settings (RFC 9113, section 6.5.3). A ping would be simpler,
// but gRPC servers close a connection for too many. isNew means that nothing was sent on the connection yet.
func ExchangeSettings(w io.Writer, r *bufio.Reader, isNew bool) (err error) {
	request := EmptySettings
	if isNew {
		request = Preface + EmptySettings
	}
	_, err = io.WriteString(w, request)
	framer := http2.NewFramer(w, r)
	framer.SetMaxReadFrameSize(16 << 10) // HTTP/2's default
	for acknowledged := false; err == nil && (!acknowledged || r.Buffered() > 0); {
		var frame http2.Frame
		frame, err = framer.ReadFrame()
		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if frame.IsAck() {
				acknowledged = true
			} else {
				err = framer.WriteSettingsAck()
			}
		case *http2.PingFrame:
			err = framer.WritePing(true, frame.Data)
		case *http2.GoAwayFrame:
			err = errSettingsGoAway
		}
	}
	return err
}
