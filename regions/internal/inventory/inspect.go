package inventory

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/engine"
	"github.com/rhumb-lb/rhumb/regions/triton"
)

// loraSeparator joins base model and adapter in the names of Triton's OpenAI
// frontend, whose list does not mark adapters in any other way.
const loraSeparator = "_lora_"

// Server is the result of inspecting a pod.
type Server struct {
	// KServe reports that the pod serves /v2.
	KServe bool
	// Engine describes the OpenAI port, with the health path that was found to
	// work. It is zero if the pod has no such port.
	Engine engine.Engine
	Models []engine.Model
	// Slots is the number of sequences that the engine reports it can run, or 0.
	Slots int
	// rejectsKey reports that the pod refused the agent's credential. Probes alone would miss this,
	// because llama.cpp serves its health path and model list without authentication.
	rejectsKey bool
}

func (s *Server) identified() bool { return s.KServe || s.Engine.Name != "" }

func findModel(models []engine.Model, name regions.ModelName) (engine.Model, bool) {
	if i := slices.IndexFunc(models, func(m engine.Model) bool { return m.Name == name }); i >= 0 {
		return models[i], true
	}
	return engine.Model{}, false
}

// update inspects a pod and returns its new state. If the pod cannot be
// identified, earlier findings are kept.
func (v *Inventory) update(ctx context.Context, e *entry) state {
	s := v.snapshot(e)
	found, err := v.inspect(ctx, s.pod, s.server)
	if ctx.Err() != nil {
		return s
	}
	v.report(e, "inspection", err)
	if !found.identified() || reflect.DeepEqual(found, s.server) {
		return s
	}
	if found.Engine != s.server.Engine && found.Engine.Name != "" {
		v.log.Info("detected engine", "pod", s.pod.ID, "engine", found.Engine.Name, "health_path", found.Engine.HealthPath, "kserve", found.KServe)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	e.server = found
	notify(v.changed)
	return e.state
}

// inspect identifies a pod. It may return a partial result along with an error.
func (v *Inventory) inspect(ctx context.Context, pod regions.Pod, last Server) (Server, error) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	kserve, kserveErr := v.hasKServe(ctx, pod, last.KServe)
	if kserve && kserveErr != nil {
		return Server{}, kserveErr
	}
	s := Server{KServe: kserve}
	if !kserve {
		pod.OpenAI = cmp.Or(pod.OpenAI, pod.HTTP)
	}
	var err error
	if pod.OpenAI.IsValid() {
		s.Engine, s.Models, err = v.list(ctx, pod.OpenAI)
		if err != nil && (!kserve || last.Engine.Name != "") {
			return Server{}, errors.Join(err, kserveErr)
		}
	}
	if s.KServe || s.Engine.Name == engine.Triton {
		v.markAdapters(ctx, pod, &s)
	}
	if s.KServe {
		if err := v.addRepository(ctx, pod, &s); err != nil {
			return Server{}, err
		}
		return s, err
	}
	if s.Engine, err = v.findHealth(ctx, pod.OpenAI, s.Engine); err != nil {
		return Server{}, err
	}
	info, err := v.info(ctx, pod.OpenAI, s.Engine)
	if s.Slots = info.Slots; err != nil {
		s.Slots = last.Slots
	}
	// A 401 means that the pod rejects the agent's key only if the agent sent one. If the agent has
	// no credential, clients may be sending the pod's key themselves, so the pod can still serve
	// them.
	s.rejectsKey = statusOf(err) == http.StatusUnauthorized && v.access.Load().Credential != ""
	return s, err
}

// hasKServe reports whether a pod may serve the KServe API (/v2), along with any error from the
// check. hadKServe is the previous result. A pod with a single port is taken to serve KServe unless
// its liveness path returns a 4xx status. If the pod has an HTTP port separate from its OpenAI
// port, that port is assumed to serve KServe unless it refuses the connection and hadKServe is
// false.
func (v *Inventory) hasKServe(ctx context.Context, pod regions.Pod, hadKServe bool) (bool, error) {
	separate := pod.OpenAI.IsValid() && pod.OpenAI != pod.HTTP
	if !pod.HTTP.IsValid() || separate && hadKServe {
		return pod.HTTP.IsValid(), nil
	}
	_, err := v.get(ctx, pod.HTTP, "/v2/health/live")
	switch {
	case !separate:
		return statusOf(err)/100 != 4, err
	case statusOf(err) != 0:
		return true, nil
	default:
		return sightOf(err) != regions.SawRefused || errors.Is(err, errHandshake), err
	}
}

// findHealth tries e's health path and then NVIDIA NIM's, and returns the engine for the first path that
// the server implements. If it implements neither, findHealth returns e with an empty HealthPath.
func (v *Inventory) findHealth(ctx context.Context, at netip.AddrPort, e engine.Engine) (engine.Engine, error) {
	if e.HealthPath == "" {
		return e, nil
	}
	// Also try NVIDIA NIM, which has no owned_by value of its own and may report
	// the engine that it wraps.
	for _, candidate := range [...]engine.Engine{e, engine.Named(engine.NIM)} {
		_, err := v.get(ctx, at, candidate.HealthPath)
		switch status := statusOf(err); {
		case err == nil, status >= 500, status == http.StatusBadRequest && e.Name == engine.Triton:
			return candidate, nil
		case status == 0:
			return e, err
		}
	}
	e.HealthPath = ""
	return e, nil
}

// markAdapters sets the base of models that are named like Triton's adapters.
func (v *Inventory) markAdapters(ctx context.Context, pod regions.Pod, s *Server) {
	for i, m := range s.Models {
		base, _, ok := strings.Cut(string(m.Name), loraSeparator)
		if _, listed := findModel(s.Models, regions.ModelName(base)); !ok || !listed || m.Base != "" {
			continue
		}
		if s.KServe {
			if sight, _, _ := v.client.ModelReady(ctx, pod.HTTP, m.Name); sight == regions.SawReady {
				continue // a separate model, not an adapter
			}
		}
		s.Models[i].Base = regions.ModelName(base)
	}
}

// addRepository adds the ready models in Triton's repository index to s. It applies only to a pod
// that is configured with [regions.AnyModel] and has no OpenAI model list.
func (v *Inventory) addRepository(ctx context.Context, pod regions.Pod, s *Server) error {
	if _, ok := wildcard(pod); !ok || s.Engine.Name != "" {
		return nil
	}
	index, err := v.client.Index(ctx, pod.HTTP)
	for _, m := range index {
		if _, listed := findModel(s.Models, m.Name); !listed && m.State == triton.StateReady && m.Name.Valid() && len(s.Models) <= maxModels {
			s.Models = append(s.Models, engine.Model{Name: m.Name})
		}
	}
	return err
}

func (v *Inventory) list(ctx context.Context, at netip.AddrPort) (engine.Engine, []engine.Model, error) {
	body, err := v.get(ctx, at, engine.ModelsPath)
	if err != nil {
		return engine.Engine{}, nil, err
	}
	return engine.ParseModels(body)
}

func (v *Inventory) info(ctx context.Context, at netip.AddrPort, e engine.Engine) (info engine.Info, err error) {
	if e.InfoPath == "" {
		return info, nil
	}
	body, err := v.get(ctx, at, e.InfoPath)
	if statusOf(err) == http.StatusNotFound {
		return info, nil // an engine version without this path, or a proxy that passes only /v1
	}
	if err == nil {
		err = json.Unmarshal(body, &info)
	}
	return info, err
}

// requestError is a request's error with its health classification.
type requestError struct {
	sight regions.Sight
	err   error
}

func (e *requestError) Error() string { return e.err.Error() }
func (e *requestError) Unwrap() error { return e.err }

func (v *Inventory) get(ctx context.Context, at netip.AddrPort, path string) ([]byte, error) {
	body, sight, err := v.client.Fetch(ctx, at, path, "")
	if err != nil {
		return nil, &requestError{sight, err}
	}
	return body, nil
}

// sightOf converts a request's error, which may be nil, to a health observation.
func sightOf(err error) regions.Sight {
	if e, ok := errors.AsType[*requestError](err); ok {
		return e.sight
	}
	if err != nil {
		return regions.SawNotReady
	}
	return regions.SawReady
}

// statusOf returns the HTTP status in err, or 0.
func statusOf(err error) int {
	if e, ok := errors.AsType[*triton.StatusError](err); ok {
		return e.Status
	}
	return 0
}

// kindOf summarizes an error without the parts that vary, such as source ports.
func kindOf(err error) string {
	return fmt.Sprint(sightOf(err), statusOf(err), errors.Is(err, errHandshake))
}
