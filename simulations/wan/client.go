package wan

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"text/tabwriter"
	"time"
)

// Client gives orders to a WAN that another process runs.
type Client struct {
	Socket string
}

// Outcome is what an order has done.
type Outcome struct {
	Links []LinkState `json:"links"`
}

// State asks how the WAN is.
func (c Client) State(ctx context.Context) (State, error) {
	var s State
	return s, c.call(ctx, http.MethodGet, statePath, nil, &s)
}

// Site asks for one site.
func (c Client) Site(ctx context.Context, name string) (Site, error) {
	s, err := c.State(ctx)
	if err != nil {
		return Site{}, err
	}
	var names []string
	for _, site := range s.Sites {
		if site.Name == name {
			return site, nil
		}
		names = append(names, site.Name)
	}
	return Site{}, fmt.Errorf("%w: unknown site %q: must be one of %s", ErrRefused, name, strings.Join(names, ", "))
}

// Do gives an order. The error is an [ErrRefused] if the WAN said no.
func (c Client) Do(ctx context.Context, o Order) (Outcome, error) {
	body, err := json.Marshal(o)
	if err != nil {
		return Outcome{}, err
	}
	var done Outcome
	return done, c.call(ctx, http.MethodPost, orderPath, body, &done)
}

// patience bounds a call: the WAN answers at once, unless it is stopped.
const patience = 10 * time.Second

// maxAnswer bounds an answer: 254 sites have 64,262 links of about 300 bytes each.
const maxAnswer = 64 << 20

func (c Client) call(ctx context.Context, method, path string, body []byte, into any) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://localhost"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", c.Socket)
	}}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("cannot reach a WAN at %s; start one with rhumb wan up FILE, or pass its --socket: %w", c.Socket, err)
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return err
	}
	if resp.StatusCode == http.StatusOK {
		return json.Unmarshal(text, into)
	}
	var said struct {
		Error string `json:"error"`
	}
	if json.Unmarshal(text, &said) == nil && said.Error != "" {
		return fmt.Errorf("%w: %s", ErrRefused, strings.TrimPrefix(said.Error, ErrRefused.Error()+": "))
	}
	return fmt.Errorf("WAN control API returned %s: %s", resp.Status, text)
}

// String lists the sites, then the links, and says how punctual they are.
func (s State) String() string {
	return table(func(out io.Writer) {
		_, _ = fmt.Fprintln(out, "SITE\tIPV4\tIPV6\tNAMESPACE")
		for _, x := range s.Sites {
			_, _ = fmt.Fprintf(out, "%s\t%s\t%s\t%s\n", x.Name, x.Addr4(), x.Addr6(), x.Namespace)
		}
	}) + "\n\n" + Outcome{s.Links}.String() + "\n\n" + s.Clock.String()
}

// String lists links with their shapes, and what became of their packets.
func (o Outcome) String() string {
	return table(func(out io.Writer) {
		_, _ = fmt.Fprintln(out, "FROM\tTO\tPACKETS\tLOST\tFULL\tCUT\tSHAPE")
		for _, l := range o.Links {
			c := l.Counts
			_, _ = fmt.Fprintf(out, "%s\t%s\t%d\t%d\t%d\t%d\t%v\n", l.From, l.To, c.Packets, c.Lost, c.Full, c.Cut, l.Shape)
		}
	})
}

// table lines up what write prints with tabs.
func table(write func(io.Writer)) string {
	var b strings.Builder
	out := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	write(out)
	_ = out.Flush() // a Builder never fails
	return strings.TrimSuffix(b.String(), "\n")
}
