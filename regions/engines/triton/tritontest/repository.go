package tritontest

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// serveRepository serves the index, load and unload endpoints. A load request blocks until the
// model is READY.
func (p *process) serveRepository(w http.ResponseWriter, r *http.Request, repo, model, action string) {
	if !allowed(w, r, jsonType, http.MethodPost) {
		return
	}
	body := readBody(r)
	var fields []member
	if len(body) > 0 {
		if err := checkJSON(body); err != nil {
			replyError(w, jsonType, err)
			return
		}
		fields, _ = members(body) // a non-object body is ignored
	}
	text, err := "", p.core.Serving()
	switch {
	case err != nil:
	case action == "":
		text, err = p.index(fields)
	case repo != "":
		err = executor.Unsupported("'repository_name' specification is not supported")
	case action == "unload":
		err = p.core.Unload(model)
	default:
		err = p.core.Load(lifetimeOf(r.Context()), model)
	}
	if err != nil {
		replyError(w, jsonType, err)
		return
	}
	reply(w, http.StatusOK, jsonType, text)
}

// index returns the body of /v2/repository/index.
func (p *process) index(request []member) (string, *executor.Error) {
	readyOnly := false
	for _, f := range request {
		if f.name != "ready" {
			continue
		}
		if readyOnly = asBool(f.raw); !readyOnly && string(f.raw) != "false" {
			return "", executor.Internal("attempt to access JSON non-boolean as boolean")
		}
	}
	rows := []string{}
	for _, r := range p.core.Index(readyOnly) {
		row := appendJSON([]byte(`{"name":`), r.Name)
		if r.State != executor.StateNone {
			row = fmt.Appendf(row, `,"version":"%d","state":"%s"`, r.Version, r.State)
		}
		if r.Reason != "" {
			row = fmt.Appendf(row, `,"reason":"%s"`, r.Reason)
		}
		rows = append(rows, string(row)+"}")
	}
	return "[" + strings.Join(rows, ",") + "]", nil
}
