// Package triton starts real Triton servers as the pods of a drill, with a model that talks as
// the simulated ones do.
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

// What a folder has that regions/triton/conformance/setup makes: the server for this machine's
// processor, and the model.
const (
	server = "tritonserver"
	model  = "models/llama"
)

// Check says what is missing of a folder with a real Triton.
func Check(dir string) error {
	for _, name := range []string{server, model + "/config.pbtxt", model + "/1/model.py"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("no Triton installation in %s: %w; create one with regions/triton/conformance/setup %s", dir, err, dir)
		}
	}
	return nil
}

// Server is one that is to be started. All fields are required.
type Server struct {
	Dir        string // where it is installed, see [Check]
	Repository string // a folder for its model, which is made at the first start
	Model      string // what the model is called
	Token      time.Duration
	HTTP       netip.AddrPort
	Metrics    netip.AddrPort
	// Memory begins the names of its shared memory; one that is killed leaves that to [Sweep].
	Memory string
}

// Command is how it is started. It ends an hour after it was told to, if it still has requests.
func (s *Server) Command() (bin string, args []string, err error) {
	if _, err := os.Stat(s.Repository); errors.Is(err, os.ErrNotExist) {
		if err := s.furnish(); err != nil {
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

// furnish makes a repository of its own, which says how fast the model talks.
func (s *Server) furnish() error {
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

// Sweep removes the shared memory that servers which were killed have left.
func Sweep(memory string) {
	left, _ := filepath.Glob("/dev/shm/" + memory + "*") // the pattern is well formed
	for _, file := range left {
		_ = os.Remove(file)
	}
}
