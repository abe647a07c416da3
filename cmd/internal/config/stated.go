package config

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

// This file handles what an operator states about all pods of a source: engine, path and serve_as.

// parseStated returns a pod with a path and an engine, by the rules for a backend's URL. Either may be empty.
func parseStated(path, engine string) (core.Pod, error) {
	u := url.URL{Scheme: "http", Host: "pod", Path: path}
	if engine != "" {
		u.Fragment = "engine=" + url.QueryEscape(engine)
	}
	return discovery.ParseURL(u.String())
}

func (c *checker) stated(at string, d *Discovery) {
	if _, err := parseStated("", d.Engine); err != nil {
		c.failWith(at+".engine", err, "correct it, or remove it to have the engine detected")
	}
	if _, err := parseStated(d.Path, ""); err != nil {
		c.failWith(at+".path", err, "write it like /llm")
	}
	if d.ServeAs == "" {
		return
	}
	switch _, served, err := names.ParseServeAs(d.ServeAs); {
	case err != nil:
		c.failWith(at+".serve_as", err, "use a-z, A-Z, 0-9 and . _ - : / @ + in each")
	case len(d.Models) > 0 && !slices.Contains(d.Models, string(served)):
		c.fail(at+".serve_as", fmt.Sprintf("%q is not among the source's models (%.200s)", served, strings.Join(d.Models, ", ")), "list the model by that name")
	}
}

// withStated returns a source whose pods have d's settings, unless their own URLs say otherwise.
func (d Discovery) withStated(s discovery.Source) (discovery.Source, error) {
	if d.Engine+d.Path+d.ServeAs == "" {
		return s, nil
	}
	stated, err := parseStated(d.Path, d.Engine)
	if err == nil && d.ServeAs != "" {
		stated.OwnName, stated.ServeAs, err = names.ParseServeAs(d.ServeAs)
	}
	return &statedSource{s, stated}, err
}

type statedSource struct {
	discovery.Source
	stated core.Pod
}

func (s *statedSource) Run(ctx context.Context, emit func([]core.Pod)) error {
	return s.Source.Run(ctx, func(pods []core.Pod) {
		for i := range pods {
			p := &pods[i]
			p.Engine, p.Path = cmp.Or(p.Engine, s.stated.Engine), cmp.Or(p.Path, s.stated.Path)
			if p.ServeAs == "" {
				p.OwnName, p.ServeAs = s.stated.OwnName, s.stated.ServeAs
			}
		}
		emit(pods)
	})
}
