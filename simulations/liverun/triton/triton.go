// Package triton runs real Triton servers as the pods of a drill, with a model that
// behaves like the simulated one.
package triton

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// Paths within the directory created by regions/engines/triton/conformance/setup.
const (
	server = "tritonserver"
	model  = "models/llama"
)

// Check verifies that dir contains a Triton server and the test model.
func Check(dir string) error {
	for _, name := range []string{server, model + "/config.pbtxt", model + "/1/model.py"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("no Triton installation in %s: %w; create one with regions/engines/triton/conformance/setup %s", dir, err, dir)
		}
	}
	return nil
}

// Server describes a Triton server to start. All fields are required.
type Server struct {
	Dir        string // installation directory; see [Check]
	Repository string // model repository, created on first start
	Model      string // model name
	Token      time.Duration
	HTTP       netip.AddrPort
	Metrics    netip.AddrPort
	// Memory is the name prefix of the server's shared memory segments. Call [Sweep] to
	// remove them after killing the server.
	Memory string
}

// Command creates the model repository if needed and returns the server's command line.
// After SIGTERM the server waits up to an hour for requests in flight.
func (s *Server) Command() (bin string, args []string, err error) {
	if _, err := os.Stat(s.Repository); errors.Is(err, os.ErrNotExist) {
		if err := s.createRepository(); err != nil {
			return "", nil, err
		}
	}
	bin, err = filepath.Abs(filepath.Join(s.Dir, server))
	return bin, []string{
		"--model-repository=" + s.Repository, "--disable-auto-complete-config",
		"--http-address=" + s.HTTP.Addr().String(), "--http-port=" + strconv.Itoa(int(s.HTTP.Port())),
		"--metrics-address=" + s.Metrics.Addr().String(), "--metrics-port=" + strconv.Itoa(int(s.Metrics.Port())),
		"--allow-grpc=false", "--exit-timeout-secs=3600",
		"--backend-config=python,shm-region-prefix-name=" + s.Memory,
	}, err
}

// createRepository copies the model into the server's repository and sets its inter-token delay.
func (s *Server) createRepository() error {
	to := filepath.Join(s.Repository, s.Model)
	if err := os.CopyFS(to, os.DirFS(filepath.Join(s.Dir, model))); err != nil {
		return err
	}
	config, err := os.OpenFile(filepath.Join(to, "config.pbtxt"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(config, "\nparameters { key: \"inter_token_ms\" value { string_value: \"%d\" } }\n", s.Token.Milliseconds())
	return errors.Join(err, config.Close())
}

// Sweep removes the shared memory segments, by name prefix, that killed servers left
// behind.
func Sweep(memory string) {
	left, _ := filepath.Glob("/dev/shm/" + memory + "*") // the pattern is well formed
	for _, file := range left {
		_ = os.Remove(file)
	}
}
