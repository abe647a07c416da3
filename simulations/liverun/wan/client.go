package wan

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/internal/jsonapi"
)

// Client controls a WAN in another process through its Unix socket.
type Client struct {
	Socket string
}

// Outcome lists the links that a command affected.
type Outcome struct {
	Links []LinkState `json:"links"`
}

// State returns the WAN's current state.
func (c Client) State(ctx context.Context) (State, error) {
	var s State
	return s, c.call(ctx, http.MethodGet, statePath, nil, &s)
}

// Site returns the named site.
func (c Client) Site(ctx context.Context, name string) (Site, error) {
	s, err := c.State(ctx)
	if err != nil {
		return Site{}, err
	}
	return findSite(s.Sites, name)
}

// Do sends a command. The error wraps [ErrRefused] if the WAN rejects it.
func (c Client) Do(ctx context.Context, o Order) (Outcome, error) {
	var done Outcome
	return done, c.call(ctx, http.MethodPost, orderPath, o, &done)
}

// callTimeout bounds a call. The WAN responds immediately unless its process is stopped.
const callTimeout = 10 * time.Second

func (c Client) call(ctx context.Context, method, path string, in, out any) error {
	api := jsonapi.Client{Timeout: callTimeout, Refused: ErrRefused, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", c.Socket)
	}}
	err := api.Call(ctx, method, "http://localhost"+path, in, out)
	if unreached, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("cannot reach a WAN at %s; start one with rhumb wan up FILE, or pass its --socket: %w", c.Socket, unreached.Err)
	}
	return err
}

// String formats the sites, the links and the delivery timing statistics.
func (s State) String() string {
	return table(func(out io.Writer) {
		_, _ = fmt.Fprintln(out, "SITE\tIPV4\tIPV6\tNAMESPACE")
		for _, x := range s.Sites {
			_, _ = fmt.Fprintf(out, "%s\t%s\t%s\t%s\n", x.Name, x.Addr4(), x.Addr6(), x.Namespace)
		}
	}) + "\n\n" + Outcome{s.Links}.String() + "\n\n" + s.Clock.String()
}

// String formats the links with their packet counters and settings.
func (o Outcome) String() string {
	return table(func(out io.Writer) {
		_, _ = fmt.Fprintln(out, "FROM\tTO\tPACKETS\tLOST\tFULL\tCUT\tSHAPE")
		for _, l := range o.Links {
			c := l.Counts
			_, _ = fmt.Fprintf(out, "%s\t%s\t%d\t%d\t%d\t%d\t%v\n", l.From, l.To, c.Packets, c.Lost, c.Full, c.Cut, l.Shape)
		}
	})
}

// table aligns the tab-separated output of write.
func table(write func(io.Writer)) string {
	var b strings.Builder
	out := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	write(out)
	_ = out.Flush() // a Builder never fails
	return strings.TrimSuffix(b.String(), "\n")
}
