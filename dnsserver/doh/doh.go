// Package doh takes DNS queries over HTTPS (RFC 8484).
package doh

import (
	"encoding/base64"
	"errors"
	"io"
	"net/http"
)

// Path is where queries are taken. Clients need the whole URL, and expect this one.
const Path = "/dns-query"

const (
	mediaType = "application/dns-message"
	// longest is above every query, as over other transports.
	longest = 4096
)

// Serve answers a request by what answer makes of the query in it; nil is no answer.
func Serve(w http.ResponseWriter, r *http.Request, answer func(query []byte) []byte) {
	query, status, err := read(w, r)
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
	// It may be for this client alone. Who keeps it goes by the TTL in it.
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write(reply) // who has gone does not need it
}

func read(w http.ResponseWriter, r *http.Request) (query []byte, status int, err error) {
	switch r.Method {
	case http.MethodGet:
		text := r.URL.Query().Get("dns")
		query, err = base64.RawURLEncoding.DecodeString(text)
		if err != nil || text == "" || len(query) > longest {
			return nil, http.StatusBadRequest, errors.New("the dns parameter must be a base64url-encoded query")
		}
		return query, 0, nil
	case http.MethodPost:
		if r.Header.Get("Content-Type") != mediaType {
			return nil, http.StatusUnsupportedMediaType, errors.New("the Content-Type must be " + mediaType)
		}
		query, err = io.ReadAll(http.MaxBytesReader(w, r.Body, longest))
		if errors.As(err, new(*http.MaxBytesError)) {
			return nil, http.StatusRequestEntityTooLarge, errors.New("query must not exceed 4096 bytes")
		}
		return query, http.StatusBadRequest, err
	}
	w.Header().Set("Allow", "GET, POST")
	return nil, http.StatusMethodNotAllowed, errors.New("method must be GET or POST")
}
