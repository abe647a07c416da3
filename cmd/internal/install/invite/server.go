package invite

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// maxRequest bounds a request, which holds three certificate requests of a few hundred bytes.
const maxRequest = 16 << 10

// Options configures a [Server]. All fields are required.
type Options struct {
	// CA is the fleet's CA certificate and key.
	CA tls.Certificate
	// Address is where the invited machines reach the server.
	Address string
	// Names lists the machines to invite, and Expires is when their invitations end.
	Names   []string
	Expires time.Time
	// Admit returns the response to the machine that was invited under name. If it fails, the invitation
	// stays valid. Calls do not overlap.
	Admit func(name string, request []byte) ([]byte, error)
	// Report is told the outcome of each request with a genuine invitation. Calls do not overlap.
	Report func(name, from string, err error)
	Now    func() time.Time
}

// Server redeems invitations. Create it with [NewServer].
type Server struct {
	opts        Options
	invitations []Invitation
	// names is indexed by the hash of an invitation's whole text, so that any alteration makes it unknown,
	// and the time of a lookup reveals nothing about the secret.
	names map[[sha256.Size]byte]string
	done  chan struct{} // closed when all invitations are used

	mu      sync.Mutex
	waiting []string
}

// NewServer makes one invitation for each name.
func NewServer(o Options) *Server {
	s := &Server{opts: o, names: map[[sha256.Size]byte]string{}, done: make(chan struct{}), waiting: slices.Clone(o.Names)}
	pin := sha256.Sum256(o.CA.Certificate[0])
	for _, name := range o.Names {
		i := Invitation{Name: name, Address: o.Address}
		copy(i.code[:pinSize], pin[:])
		_, _ = rand.Read(i.code[pinSize:]) // never fails
		s.invitations = append(s.invitations, i)
		s.names[sha256.Sum256([]byte(i.Text()))] = name
	}
	return s
}

// Invitations returns the invitations in the order of Options.Names.
func (s *Server) Invitations() []Invitation { return s.invitations }

// Serve serves l until all invitations are used or expired, or ctx is canceled. It fails if any stay unused.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	expired := time.After(s.opts.Expires.Sub(s.opts.Now()))
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+path, s.handle)
	server := &http.Server{
		Handler: mux, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug),
		ReadTimeout: connectTimeout, WriteTimeout: exchangeTimeout, MaxHeaderBytes: maxRequest,
	}
	server.SetKeepAlivesEnabled(false)
	failed := make(chan error, 1)
	var serving sync.WaitGroup
	defer serving.Wait()
	serving.Go(func() {
		failed <- server.Serve(tls.NewListener(l, &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{s.opts.CA}}))
	})
	var err error
	select {
	case <-s.done:
	case <-ctx.Done():
	case <-expired:
	case err = <-failed:
	}
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), exchangeTimeout)
	defer cancel()
	_ = server.Shutdown(grace) // lets the last response finish
	_ = server.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) > 0 {
		return errors.Join(err, fmt.Errorf("these invitations ended unused; make new ones with rhumb invite %s", strings.Join(s.waiting, " ")))
	}
	return err
}

func (s *Server) handle(w http.ResponseWriter, r *http.Request) {
	name, known := s.names[sha256.Sum256([]byte(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")))]
	if !known {
		http.Error(w, "the invitation is unknown: it was altered, or an earlier rhumb invite made it", http.StatusForbidden)
		return
	}
	request, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequest))
	var response []byte
	if err == nil {
		response, err = s.redeem(name, r.RemoteAddr, request)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(response))) // so that the client detects a truncated response
	_, _ = w.Write(response)
}

// redeem uses up a machine's invitation and returns the response.
func (s *Server) redeem(name, from string, request []byte) (response []byte, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.waiting, name)
	switch {
	case i < 0:
		err = fmt.Errorf("the invitation was already used; if not by you, run rhumb keygen revoke %s", name)
	case !s.opts.Now().Before(s.opts.Expires):
		err = fmt.Errorf("the invitation has expired; make a new one with rhumb invite %s", name)
	default:
		response, err = s.opts.Admit(name, request)
	}
	s.opts.Report(name, from, err)
	if err != nil {
		return nil, err
	}
	if s.waiting = slices.Delete(s.waiting, i, i+1); len(s.waiting) == 0 {
		close(s.done)
	}
	return response, nil
}
