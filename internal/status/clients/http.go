package clients

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	path = "/v1/clients"
	// maxResponse limits the decompressed size of a response in bytes. It fits a
	// full page with a dozen models.
	maxResponse = 1 << 20
	// maxLoad is the largest accepted request count, in thousandths of a request. It exceeds any
	// plausible value.
	maxLoad = 1 << 40
	// maxRTT is the largest accepted RTT. Distance cannot explain a longer one.
	maxRTT = 2 * time.Second
	// maxCountry limits the length of a country code, normally two letters.
	maxCountry = 8
)

// Handler serves gzip-compressed pages of t at GET
// /v1/clients?epoch=E&version=V. The caller is responsible for authentication.
func Handler(t *Table, now func() time.Time) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
		epoch, errEpoch := strconv.ParseUint(r.FormValue("epoch"), 10, 64)
		version, errVersion := strconv.ParseUint(r.FormValue("version"), 10, 64)
		if errors.Join(errEpoch, errVersion) != nil {
			http.Error(w, "epoch and version are required: pass the values of the previous page, or 0", http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Content-Encoding", "gzip")
		zip := gzip.NewWriter(w)
		_ = json.NewEncoder(zip).Encode(t.Since(now(), Cursor{epoch, version})) // the reader detects a truncated response
		_ = zip.Close()
	})
	return mux
}

// Read fetches the page that follows cursor c from the [Handler] at the base
// URL.
func Read(ctx context.Context, by *http.Client, base string, c Cursor) (Page, error) {
	url := fmt.Sprintf("%s%s?epoch=%d&version=%d", base, path, c.Epoch, c.Version)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return Page{}, err
	}
	req.Header.Set("Accept-Encoding", "gzip") // disables the transport's unbounded decompression
	res, err := by.Do(req)
	if err != nil {
		return Page{}, err
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode != http.StatusOK {
		return Page{}, fmt.Errorf("read client statistics: %s", res.Status)
	}
	zip, err := gzip.NewReader(res.Body)
	if err != nil {
		return Page{}, fmt.Errorf("read client statistics: %w", err)
	}
	body := io.LimitReader(zip, maxResponse)
	defer func() { _, _ = io.Copy(io.Discard, body) }() // so that the connection can be used again
	return decode(body)
}

// decode parses and validates a page.
func decode(r io.Reader) (Page, error) {
	var p Page
	if err := json.NewDecoder(r).Decode(&p); err != nil {
		return Page{}, fmt.Errorf("read client statistics: %w", err)
	}
	if len(p.Models) > maxModels || len(p.Blocks) > maxPage {
		return Page{}, fmt.Errorf("read client statistics: the page has %d models and %d entries; the limits are %d and %d",
			len(p.Models), len(p.Blocks), maxModels, maxPage)
	}
	for _, b := range p.Blocks {
		unit := core.Unit(b.Prefix.Addr())
		switch {
		case !unit.IsValid() || b.Prefix != b.Prefix.Masked() || b.Prefix.Bits() > unit.Bits():
			return Page{}, fmt.Errorf("read client statistics: invalid client prefix %v", b.Prefix)
		case b.Country != "" && (b.Prefix.Bits() > 0 || len(b.Country) > maxCountry):
			return Page{}, fmt.Errorf("read client statistics: entry %v: a country entry needs a /0 prefix and a valid country code", b.Prefix)
		case len(b.Loads) > len(p.Models) || slices.ContainsFunc(b.Loads, func(n int64) bool { return n < 0 || n > maxLoad }):
			return Page{}, fmt.Errorf("read client statistics: entry %v must have at most one request count per model, "+
				"each from 0 to %d", b.Prefix, int64(maxLoad))
		case b.RTT < 0 || b.RTT > core.MicrosOf(maxRTT):
			return Page{}, fmt.Errorf("read client statistics: RTT of %d µs for %v is out of range: want 0 to %v",
				b.RTT, b.Prefix, maxRTT)
		}
	}
	return p, nil
}

// IsUnit reports whether p is a client prefix (/24 or /48) rather than an
// aggregate.
func IsUnit(p netip.Prefix) bool { return p == core.Unit(p.Addr()) }
