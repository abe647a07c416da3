package gateway

import (
	"bytes"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/rewrite"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// This file gives a Triton response the ID that its client has sent, by which clients match the two. The pod gets the ID after
// the tenant's prefix, because TensorRT-LLM cancels any request that another names.

// streamResponseID is the path of the ID in a ModelStreamInferResponse. Its rest is that in a ModelInferResponse.
var streamResponseID = []protowire.Number{2, 3}

// restoreRequestIDs removes from the responses to r the prefix that its IDs get, if any.
func (inbound *requestState) restoreRequestIDs(r *http.Request) {
	if inbound.fields.RequestIDs.IsShared() {
		return
	}
	w := &idRestorer{ResponseWriter: inbound.ResponseWriter, prefix: []byte(inbound.fields.RequestIDs.Prefix()), left: math.MaxInt64}
	inbound.ResponseWriter = w
	if inbound.route.frontend != core.GRPC {
		r.Header.Set("Accept-Encoding", "identity")
		w.editor = &rewrite.JSON{To: w.ResponseWriter, Edits: []rewrite.Edit{{Key: "id", ReplaceValue: w.restoreInJSON}}}
		return
	}
	r.Header.Set(rpc.AcceptEncodingHeader, "identity")
	path := streamResponseID
	if inbound.route.name != callStreamInfer {
		path = path[1:]
	}
	w.editor = &rewrite.WithoutPrefix{To: w.ResponseWriter, Prefix: w.prefix, Path: path}
}

// idRestorer passes a response through the editor of its IDs.
type idRestorer struct {
	http.ResponseWriter
	prefix   []byte
	editor   io.Writer
	left     int64 // bytes that may still hold an ID
	isStream bool  // of events or gRPC messages
	started  bool
}

func (w *idRestorer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *idRestorer) WriteHeader(status int) {
	w.started = status >= http.StatusOK
	h := w.Header()
	kind := heads.Get(h, "Content-Type")
	_, isCall := w.editor.(*rewrite.WithoutPrefix)
	w.isStream = strings.Contains(kind, "event-stream") || strings.Contains(kind, "grpc")
	switch size := heads.Get(h, proxy.JSONSizeHeader); {
	case w.isStream && heads.Get(h, "Content-Length") != "":
		h.Del("Content-Length")
	case !w.isStream && isCall && w.started: // the error of an HTTP server
		w.left = 0
	case size != "": // binary tensors follow
		n, _ := strconv.ParseInt(size, 10, 64)
		w.left = max(0, n)
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *idRestorer) Write(p []byte) (n int, err error) {
	if !w.started {
		w.WriteHeader(http.StatusOK)
	}
	if edited := min(int64(len(p)), w.left); edited > 0 {
		w.left -= edited
		if n, err = w.editor.Write(p[:edited]); err != nil || n == len(p) {
			return n, err
		}
	}
	rest, err := w.ResponseWriter.Write(p[n:])
	return n + rest, err
}

// restoreInJSON edits an ID in place. Outside of streams, spaces take the place of the prefix, since headers state the length.
func (w *idRestorer) restoreInJSON(id []byte) []byte {
	if id[0] != '"' || !bytes.HasPrefix(id[1:], w.prefix) {
		return id
	}
	for i := range w.prefix {
		id[i] = ' '
	}
	id[len(w.prefix)] = '"'
	if w.isStream {
		return id[len(w.prefix):]
	}
	w.left = 0
	return id
}
