package lanes

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func request(model string, size int) []byte {
	m := rpc.Message(nil).String(1, model).String(3, strings.Repeat(model, size))
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(m))), m...)
}

// echo returns a lane's messages in pieces.
func echo(w http.ResponseWriter, r *http.Request, s *Stream) bool {
	_, _ = io.CopyBuffer(w, s.Divert(r.Body, "a", 0), make([]byte, 1021))
	w.Header().Set(http.TrailerPrefix+rpc.StatusHeader, "0")
	return false
}

func serve(t *testing.T, body io.Reader, handle Handler) ([]byte, rpc.Code) {
	w := httptest.NewRecorder()
	Serve(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", body), handle)
	code, _ := rpc.Answered(w.Header())
	return w.Body.Bytes(), code
}

// byModel groups the messages for models with names of one letter.
func byModel(b []byte) map[byte][]string {
	all := map[byte][]string{}
	for len(b) > 0 {
		n, model := prefixSize+int(binary.BigEndian.Uint32(b[1:])), b[prefixSize+2]
		all[model], b = append(all[model], string(b[:n])), b[n:]
	}
	return all
}

func FuzzMessagesStayWholeAndInOrder(f *testing.F) {
	f.Add([]byte{0, 255, 254, 253, 1, 255, 2, 254, 252, 23, 22})
	f.Fuzz(func(t *testing.T, plan []byte) {
		var in []byte
		for _, b := range plan[:min(len(plan), 32)] {
			in = append(in, request(string('a'+rune(b%3)), 2*int(b)*int(b))...)
		}
		out, code := serve(t, bytes.NewReader(in), echo)
		if code != rpc.OK || !maps.EqualFunc(byModel(in), byModel(out), slices.Equal) {
			t.Errorf("%d bytes came back as %d others, with %v", len(in), len(out), code)
		}
		serve(t, bytes.NewReader(append(in, plan...)), echo) // must end, whatever follows
	})
}

func TestModelsAreBounded(t *testing.T) {
	allowed := request("a", 1)
	for i := range maxLanes - 1 {
		allowed = append(allowed, request(fmt.Sprint(i), 1)...)
	}
	out, code := serve(t, bytes.NewReader(slices.Concat(allowed, request("z", 1))), echo)
	if len(out) != len(allowed) || code != rpc.ResourceExhausted {
		t.Errorf("got %d of %d bytes and %v", len(out), len(allowed), code)
	}
}

func TestFailedLaneEndsAnOpenStream(t *testing.T) {
	for name, tt := range map[string]struct {
		fail func(http.ResponseWriter)
		want any // a status or a panic
	}{
		"refused": {func(w http.ResponseWriter) { rpc.Refuse(w, rpc.NotFound, "no") }, rpc.NotFound},
		"no gRPC": {func(w http.ResponseWriter) { http.Error(w, "no", http.StatusBadGateway) }, rpc.Unavailable},
		"aborted": {func(http.ResponseWriter) { panic(http.ErrAbortHandler) }, http.ErrAbortHandler},
		"cut":     {func(w http.ResponseWriter) { _, _ = w.Write([]byte{0}) }, rpc.Unknown},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			defer func() {
				if got := recover(); got != nil && got != tt.want {
					t.Errorf("%s: panic: %v", name, got)
				}
			}()
			body, client := io.Pipe()
			go func() { _, _ = client.Write(slices.Concat(request("a", 1), request("b", 1))) }()
			out, code := serve(t, body, func(w http.ResponseWriter, r *http.Request, s *Stream) bool {
				if s != nil {
					return echo(w, r, s)
				}
				tt.fail(w)
				return false
			})
			if code != tt.want || !bytes.HasPrefix(out, request("a", 1)) {
				t.Errorf("%s: got %q and %v, want the first response and %v", name, out, code, tt.want)
			}
		})
	}
}
