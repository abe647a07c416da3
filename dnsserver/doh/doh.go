// Package doh serves DNS over HTTPS (RFC 8484).
package doh

import (
	"encoding/base64"
	"errors"
	"io"
	"net/http"
)

// Path is the conventional URL path for queries.
const Path = "/dns-query"

const (
	mediaType = "application/dns-message"
	// maxQuerySize matches the query size limit for TCP.
	maxQuerySize = 4096
)

// Serve passes the request's DNS query to answer and writes the reply. A nil reply produces status
// 503.
func Serve(w http.ResponseWriter, r *http.Request, answer func(query []byte) []byte) {
	query, status, err := readQuery(w, r)
	if err != nil {
		http.Error(w, err.Error(), status)
		return
	}
	reply := answer(query)
	if reply == nil {
		http.Error(w, "no answer is available; try another name server", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", mediaType)
	// The reply may be specific to this client, so HTTP caches must not store it. DNS caches use
	// its TTL.
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write(reply) // fails only if the client has disconnected
}

func readQuery(w http.ResponseWriter, r *http.Request) (query []byte, status int, err error) {
	switch r.Method {
	case http.MethodGet:
		text := r.URL.Query().Get("dns")
		query, err = base64.RawURLEncoding.DecodeString(text)
		if err != nil || text == "" || len(query) > maxQuerySize {
			return nil, http.StatusBadRequest, errors.New("the dns parameter must be a base64url-encoded query")
		}
		return query, 0, nil
	case http.MethodPost:
		if r.Header.Get("Content-Type") != mediaType {
			return nil, http.StatusUnsupportedMediaType, errors.New("the Content-Type must be " + mediaType)
		}
		query, err = io.ReadAll(http.MaxBytesReader(w, r.Body, maxQuerySize))
		if errors.As(err, new(*http.MaxBytesError)) {
			return nil, http.StatusRequestEntityTooLarge, errors.New("query must not exceed 4096 bytes")
		}
		return query, http.StatusBadRequest, err
	}
	w.Header().Set("Allow", "GET, POST")
	return nil, http.StatusMethodNotAllowed, errors.New("method must be GET or POST")
}
