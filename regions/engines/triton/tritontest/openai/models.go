package openai

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

const (
	ownedBy = "Triton Inference Server"
	// loraSeparator is the frontend's --lora-separator.
	loraSeparator = "_lora_"
)

// model is an entry of the list of models.
type model struct {
	ID      string `json:"id"`
	Created int64  `json:"created"`
	Object  string `json:"object"`
	OwnedBy string `json:"owned_by"`
}

func (h *Handler) models() []model {
	out := []model{}
	for _, e := range h.core.Loaded() {
		out = append(out, model{e.Model.Name, h.started.Unix(), "model", ownedBy})
		for i := range e.Model.Adapters {
			out = append(out, model{e.Model.Name + loraSeparator + strconv.Itoa(i+1), h.started.Unix(), "model", ownedBy})
		}
	}
	return out
}

// lookup returns the engine of a ready model, or of the base model of an adapter.
func (h *Handler) lookup(name string) (*executor.Engine, *executor.Error) {
	base, adapter, _ := strings.Cut(name, loraSeparator)
	if n, err := strconv.Atoi(adapter); err == nil && n >= 1 {
		if eng, err := h.core.Lookup(base, ""); err == nil && n <= eng.Model().Adapters {
			return eng, nil
		}
	}
	return h.core.Lookup(name, "")
}

func (h *Handler) model(w http.ResponseWriter, name string) {
	for _, m := range h.models() {
		if m.ID == name {
			reply(w, http.StatusOK, m)
			return
		}
	}
	reply(w, http.StatusNotFound, detail("Unknown model: "+name))
}

func (h *Handler) control(w http.ResponseWriter, name, action string) {
	loaded := slices.ContainsFunc(h.models(), func(m model) bool { return m.ID == name })
	switch {
	case action == "load" && loaded:
		reply(w, http.StatusBadRequest, detail(fmt.Sprintf("Model '%s' is already loaded", name)))
		return
	case action == "unload" && !loaded:
		reply(w, http.StatusBadRequest, detail("Unknown model: "+name))
		return
	}
	do := h.load
	if action == "unload" {
		do = h.core.Unload
	}
	switch err := do(name); {
	case err != nil && err.Status == http.StatusServiceUnavailable:
		reply(w, http.StatusBadRequest, detail("Model load/unload requires --model-control-mode=explicit"))
	case err != nil:
		reply(w, http.StatusInternalServerError, detail(fmt.Sprintf("Failed to %s model '%s': %s", action, name, err.Text)))
	case action == "unload":
		reply(w, http.StatusOK, object{"status": "success", "model": name})
	default:
		reply(w, http.StatusOK, model{name, time.Now().Unix(), "model", ownedBy})
	}
}
