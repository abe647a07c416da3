// Package cluster sets up Rhumb daemons as local processes: it generates their
// keys, writes their configuration and collects unexpected exits.
package cluster

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"text/template"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
)

// maxExits is the number of unread exits that are kept. Later ones are dropped.
const maxExits = 100

// Cluster is a set of processes that share a directory for keys, configuration,
// state and logs.
type Cluster struct {
	bin, dir string
	exits    chan *process.Stray
}

// New returns a cluster that runs the rhumb binary bin. The directory must exist.
func New(bin, dir string) *Cluster {
	return &Cluster{bin: bin, dir: dir, exits: make(chan *process.Stray, maxExits)}
}

// Path returns the path of a file in the cluster's directory.
func (c *Cluster) Path(name string) string { return filepath.Join(c.dir, name) }

// GenerateKeys runs "rhumb keygen" to create the fleet CA, the gossip key and a
// certificate for every director and region. gateways is keyed by region name.
func (c *Cluster) GenerateKeys(ctx context.Context, directors []string, gateways map[string]netip.AddrPort) error {
	commands := [][]string{{"keygen", "fleet"}, {"keygen", "gossip"}}
	for _, name := range directors {
		commands = append(commands, []string{"keygen", "director", name})
	}
	for name, addr := range gateways {
		commands = append(commands, []string{"keygen", "region", name, "--endpoint", fmt.Sprintf("http://%s=%s", addr, addr.Addr())})
	}
	for _, args := range commands {
		if err := process.Run(ctx, c.dir, c.bin, args...); err != nil {
			return err
		}
	}
	return nil
}

// WriteConfig renders the configuration file of the named daemon, NAME.yaml.
func (c *Cluster) WriteConfig(name string, tmpl *template.Template, data any) error {
	var b bytes.Buffer
	if err := tmpl.Execute(&b, data); err != nil {
		return err
	}
	return os.WriteFile(c.Path(name+".yaml"), b.Bytes(), 0o600)
}

// Daemon returns an unstarted agent or director that reads NAME.yaml.
func (c *Cluster) Daemon(role, name string) *process.Process {
	return c.Process(name, c.bin, role, "-c", c.Path(name+".yaml"))
}

// Process returns an unstarted process that logs to NAME.log and reports
// unexpected exits to [Cluster.Exits]. Its state directory is that of [Cluster.Home].
func (c *Cluster) Process(name, bin string, args ...string) *process.Process {
	return &process.Process{Name: name, Bin: bin, Args: args, Env: []string{"RHUMB_HOME=" + c.Home()}, Log: c.Path(name + ".log"), Failed: func(s *process.Stray) {
		select {
		case c.exits <- s:
		default:
		}
	}}
}

// Home returns the state directory of the cluster's processes, which keeps their files out of the user's own.
func (c *Cluster) Home() string { return c.Path("home") }

// AdminToken returns the token that a daemon has generated for its admin API at an IPv4 address, or "".
func (c *Cluster) AdminToken(address string) string {
	token, _ := os.ReadFile(filepath.Join(c.Home(), "admin-"+strings.Replace(address, ":", "-", 1)+".token"))
	return strings.TrimSpace(string(token))
}

// Exits returns the channel that receives unexpected exits.
func (c *Cluster) Exits() <-chan *process.Stray { return c.exits }

// PollExit removes and returns the oldest unread exit, or nil if there is none.
func (c *Cluster) PollExit() error {
	select {
	case s := <-c.exits:
		return s
	default:
		return nil
	}
}

// StartAll starts the processes in order and stops at the first error.
func StartAll(all []*process.Process) error {
	for _, p := range all {
		if err := p.Start(); err != nil {
			return err
		}
	}
	return nil
}

// KillAll sends SIGKILL to the processes that are running, then waits for them.
func KillAll(all []*process.Process) {
	var pending []<-chan struct{}
	for _, p := range all {
		if exited, err := p.Signal(syscall.SIGKILL, true); err == nil {
			pending = append(pending, exited)
		}
	}
	for _, exited := range pending {
		<-exited
	}
}

// WaitReady polls check until it succeeds, a process exits or the limit has passed.
func (c *Cluster) WaitReady(ctx context.Context, limit time.Duration, check func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for range wakeup.Every(ctx, 100*time.Millisecond) {
		if exit := c.PollExit(); exit != nil {
			return exit
		}
		if err = check(ctx); err == nil {
			return nil
		}
	}
	return fmt.Errorf("cluster not ready after %v: %w", limit, err)
}

// Retries returns the number of retries on an agent's metrics page.
func Retries(page []byte) (sum int) {
	for line := range bytes.Lines(page) {
		if bytes.HasPrefix(line, []byte("rhumb_proxy_replays_total")) {
			fields := bytes.Fields(line)
			n, _ := strconv.ParseFloat(string(fields[len(fields)-1]), 64)
			sum += int(n)
		}
	}
	return sum
}
