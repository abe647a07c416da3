package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
)

// metricsPort serves admin.metrics_listen. It has the metrics but none of the admin API, and a reload can open or close it.
type metricsPort struct {
	env     *daemonEnv
	mux     *admin.Mux // nil until the port is first opened
	address string
	stop    func() // nil while the port is closed
}

// update applies the configuration together with change. If either fails, the port stays as it was.
func (p *metricsPort) update(cfg config.Admin, public *tls.Config, change func() error) error {
	o, l, err := p.prepare(cfg, public)
	if err != nil {
		return fmt.Errorf("admin.metrics_listen: %w", err)
	}
	if err := change(); err != nil {
		if l != nil {
			_ = l.Close()
		}
		return err
	}
	if o.Listen != p.address {
		p.close()
	}
	if o.Listen == "" {
		return nil
	}
	if p.mux == nil {
		p.mux = admin.NewMux(p.env.registry, func() error { return nil }, p.env.log)
	}
	p.mux.Set(o)
	if l != nil {
		p.serve(o.Listen, l)
	}
	return nil
}

// prepare returns the port's options, and a listener if its address is new.
func (p *metricsPort) prepare(cfg config.Admin, public *tls.Config) (o admin.Options, l net.Listener, err error) {
	if cfg.MetricsListen == "" {
		return o, nil, nil
	}
	if public == nil {
		return o, nil, errors.New("the gateway or redirector has no certificate; set its tls or acme")
	}
	o = admin.Options{Listen: cfg.MetricsListen, TLS: public}
	o.Token, err = userfile.ReadLine(cfg.ReadTokenFile)
	if err == nil && o.Listen != p.address {
		l, err = hostnet.Listen(context.Background(), "tcp", o.Listen)
	}
	return o, l, err
}

func (p *metricsPort) serve(address string, l net.Listener) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := p.mux.Serve(ctx, l); err != nil {
			p.env.log.Error("the metrics port has failed; restart the daemon", "err", err)
		}
	}()
	p.address = address
	p.stop = func() {
		cancel()
		<-done
	}
}

func (p *metricsPort) close() {
	if p.stop != nil {
		p.stop()
	}
	p.address = ""
	p.stop = nil
}
