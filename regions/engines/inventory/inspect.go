package inventory

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
)

// Server is the result of inspecting a pod.
type Server struct {
	// KServe reports that the pod serves /v2.
	KServe bool
	// Engine describes the OpenAI port, with the health path that was found to
	// work. It is zero if the pod has no such port.
	Engine engine.Engine
	Models []engine.Model
	// Unsupported holds listed names that are not valid model names.
	Unsupported []string
	// Unread is the number of names beyond [engine.MaxListed].
	Unread int
	// Slots is the number of sequences that the engine reports it can run, or 0.
	Slots int
	// FinishesStreams reports that the OpenAI port is known to keep generating a stream whose client has disconnected.
	FinishesStreams bool
	// weights is what the engine's description of itself says about them.
	weights listing.Weights
	// digests identify them by model, on an engine that has several.
	digests map[core.ModelName]string
	// index is the repository index of a KServe pod.
	index repository
	// versions holds the loaded versions of its models.
	versions map[core.ModelName][]int64
	// rejectsKey reports that the pod refused the agent's credential. Probes alone would miss this,
	// because llama.cpp serves its health path and model list without authentication.
	rejectsKey bool
	// unlisted reports that the server has no model list, and serves a request for any name. Models has the name that it
	// gives its model elsewhere, if any.
	unlisted bool
	// lacksAPI reports that such a server has no path for inference either.
	lacksAPI bool
	// sleeping reports that the engine has unloaded its model until the next request.
	sleeping bool
}

func (s *Server) identified() bool { return s.KServe || s.Engine.Name != "" }

// Inspect finds out what a pod runs, if that is due. Call it after each round of [Inventory.Check].
func (inv *Inventory) Inspect(ctx context.Context, id core.PodID) {
	e := inv.entry(id)
	if e == nil {
		return
	}
	select {
	case <-ctx.Done():
		return
	case inv.running <- struct{}{}:
	}
	defer func() { <-inv.running }()
	inv.reopen(ctx, e)
	inv.mu.RLock()
	due := time.Since(e.inspected) >= inspectionGap(len(inv.entries), e.early)
	inv.mu.RUnlock()
	if due {
		inv.readSlowList(ctx, e)
		inv.update(ctx, e)
	}
}

// inspectionGap returns the interval between routine inspections of a pod in a pool of the given size. In a large pool,
// early shortens it by up to a half, so that the pods are not all inspected at once.
func inspectionGap(pods int, early float64) time.Duration {
	longest := min(time.Duration(pods)*inspectGapPerPod, maxInspectGap)
	return max(inspectEvery, longest-time.Duration(early*float64(longest/2)))
}

// update inspects a pod and returns its new state. If the pod cannot be identified, earlier findings are kept and an
// inspection stays due.
func (inv *Inventory) update(ctx context.Context, e *entry) state {
	inv.mu.Lock()
	s, settled := e.state, !e.inspected.IsZero()
	e.inspected, e.early = time.Now(), rand.Float64()
	inv.mu.Unlock()
	found, err := inv.inspect(ctx, &s, settled)
	if !found.identified() || ctx.Err() != nil {
		inv.mu.Lock()
		e.inspected = time.Time{}
		e.recordUnready(time.Now(), statusOf(err) == http.StatusServiceUnavailable)
		inv.mu.Unlock()
	}
	if ctx.Err() != nil {
		return s
	}
	inv.report(e, inspection, err)
	inv.report(e, "serve_as", checkServeAs(&s.pod, &found))
	switch {
	case !s.pod.FindPorts:
	case found.KServe:
		inv.findPorts(ctx, e, !settled)
	case found.identified() && s.server.KServe:
		inv.forgetPorts(e)
	}
	if !found.identified() || reflect.DeepEqual(found, s.server) {
		return s
	}
	if was := s.server.Engine; (found.Engine.Name != was.Name || found.Engine.HealthPath != was.HealthPath) && found.Engine.Name != "" {
		inv.log.Info("detected engine", "pod", s.pod.ID, "engine", found.Engine.Name, "health_path", found.Engine.HealthPath, "kserve", found.KServe)
	}
	for _, name := range found.Unsupported {
		if !slices.Contains(s.server.Unsupported, name) {
			inv.log.Warn("pod lists a model that cannot be served", "pod", s.pod.ID, "error", engine.UnsupportedName(name))
		}
	}
	inv.mu.Lock()
	defer inv.mu.Unlock()
	if found.Engine.Router != e.server.Engine.Router {
		e.survey = survey{}
	}
	e.server, e.served = found, engine.Index(found.Models)
	if found.Engine.Router != nil {
		inv.anyRouter.Store(true)
	}
	wakeup.Notify(inv.changed)
	return e.state
}

// inspect identifies a pod. It may return a partial result along with an error. settled means that nothing suggests
// another server than before, in which case the rounds have told most of what there is to know about a one-port pod.
func (inv *Inventory) inspect(unbounded context.Context, last *state, settled bool) (Server, error) {
	pod := last.pod
	first, cancel := inv.withTimeout(unbounded, pod.Addr(), inspectTimeout, requestsPerCheck)
	defer cancel()
	servesOnlyOpenAI := last.server.identified() && !last.server.KServe && !last.server.lacksAPI
	if settled && last.listIsFresh && servesOnlyOpenAI && pod.Addr() == cmp.Or(pod.OpenAI, pod.HTTP) {
		return inv.addInfo(first, pod.Addr(), last.server)
	}
	var liveness bytes.Buffer
	kserve, kserveErr := inv.hasKServe(first, last, &liveness)
	if kserve && kserveErr != nil {
		return Server{}, kserveErr
	}
	ctx, cancel := inv.withTimeout(unbounded, pod.Addr(), inspectTimeout, requestsPerInspection) // the first step has shown the distance
	defer cancel()
	isKServesOwn := kserve && bytes.Contains(liveness.Bytes(), []byte(`"live"`)) // Triton's response is empty
	isKnownToInfer := settled && last.server.KServe
	if mayGenerate := isKServesOwn && !isKnownToInfer; mayGenerate || pod.Engine == engine.KServe {
		if s, err := inv.inspectGenerative(ctx, &pod); s.identified() || err != nil {
			return s, err
		}
	}
	if !kserve {
		pod.OpenAI = cmp.Or(pod.OpenAI, pod.HTTP)
	}
	var (
		list engine.List
		err  error
	)
	if (!kserve || last.listPace.isSlow) && last.listIsFresh && !last.server.unlisted {
		list = last.list
	} else if pod.OpenAI.IsValid() {
		list, err = inv.readListAgain(ctx, last, pod.OpenAI)
	}
	if !kserve && lacksList(err) {
		return inv.inspectUnlisted(ctx, &pod, errors.Join(withAddressRemedy(&pod, err), kserveErr))
	}
	if err != nil && (!kserve || last.server.Engine.Name != "") {
		return Server{}, errors.Join(err, kserveErr)
	}
	s := Server{KServe: kserve, Engine: list.Engine, Models: list.Models, Unsupported: list.Unsupported, Unread: list.Unread}
	if kserve {
		if err := inv.addRepository(unbounded, last, &s); err != nil {
			return Server{}, err
		}
		ctx, cancel = inv.withTimeout(unbounded, pod.Addr(), inspectTimeout, requestsPerInspection)
		defer cancel()
		if s.Engine.Name != "" {
			inv.markAdapters(ctx, last, &s)
			s.FinishesStreams = inv.finishesStreams(ctx, last, settled)
		}
		s.versions = inv.readVersions(ctx, last, &s)
		return s, err
	}
	s.Engine.LacksV1 = last.server.Engine.LacksV1 && s.Engine.Name == last.server.Engine.Name // the list was read at that path
	s.Slots = last.server.Slots
	s.weights, s.digests = last.server.weights, last.server.digests
	inv.markAdapters(ctx, last, &s)
	router, err := inv.findRouter(ctx, &pod, &list, &last.server.Engine)
	if err != nil {
		return Server{}, err
	}
	if router.Name != "" {
		s.Engine, s.Slots = router, 0
		return s, nil
	}
	if s.Engine, err = inv.findHealth(ctx, &pod, s.Engine); err != nil {
		return Server{}, err
	}
	if s.Engine.Name == engine.NIM {
		return inv.inspectNIM(ctx, pod.OpenAI, s, &list)
	}
	return inv.addInfo(ctx, pod.OpenAI, s)
}

// addInfo completes s with the engine's description of itself.
func (inv *Inventory) addInfo(ctx context.Context, at netip.AddrPort, s Server) (Server, error) {
	info, err := inv.info(ctx, at, s.Engine.InfoPath)
	if statusOf(err) == http.StatusNotFound && s.Engine.OldInfoPath != "" {
		s.Engine.InfoPath, s.Engine.OldInfoPath = s.Engine.OldInfoPath, ""
		info, err = inv.info(ctx, at, s.Engine.InfoPath)
	}
	if err = unlessAbsent(err); err == nil {
		s.Slots, s.sleeping = info.Slots, info.Sleeping
		s.weights, s.digests = weightsIn(info), info.Digests()
	}
	// A 401 means that the pod rejects the agent's key only if the agent sent one. If the agent has
	// no credential, clients may be sending the pod's key themselves, so the pod can still serve
	// them.
	s.rejectsKey = statusOf(err) == http.StatusUnauthorized && inv.hasCredential(new(inv.podAt(at)))
	return s, err
}

// hasKServe reports whether a pod may serve the KServe API (/v2), along with any error from the
// check. A pod with a single port is taken to serve KServe unless
// its liveness path returns a 4xx status, or it is an OpenAI server that gives every path that status.
// If the pod has an HTTP port separate from its OpenAI port, that port is assumed to serve KServe
// unless it refuses the connection and has never served it. liveness receives the body of the response, if any.
func (inv *Inventory) hasKServe(ctx context.Context, last *state, liveness *bytes.Buffer) (bool, error) {
	pod, hadKServe := last.pod, last.server.KServe
	if pod.Engine != "" && pod.Engine != engine.Triton {
		return false, nil
	}
	separate := pod.OpenAI.IsValid() && pod.OpenAI != pod.HTTP
	if !pod.HTTP.IsValid() || separate && hadKServe {
		return pod.HTTP.IsValid(), nil
	}
	err := inv.getInto(ctx, inv.client, pod.HTTP, livePath, liveness)
	switch {
	case !separate && statusOf(err)/100 == 4:
		return false, err
	case !separate:
		isCatchAll, listErr := inv.isOpenAICatchAll(ctx, last, responseStatus(err))
		return !isCatchAll, cmp.Or(err, listErr)
	case statusOf(err) != 0:
		return true, nil
	default:
		return observationOf(err) != core.SawRefused || errors.Is(err, errHandshake), err
	}
}

// isOpenAICatchAll reports whether a server lists models, and responds to unknown paths with the given status. The
// error says that its list took too long to tell.
func (inv *Inventory) isOpenAICatchAll(ctx context.Context, last *state, status int) (bool, error) {
	if status == 0 {
		return false, nil
	}
	if _, err := inv.get(ctx, last.pod.HTTP, engine.AbsentPath); responseStatus(err) != status {
		return false, nil
	}
	if last.listPace.isSlow && last.listIsFresh {
		return true, nil
	}
	_, err := inv.readList(ctx, inv.client, last.pod.HTTP)
	if observationOf(err) == core.SawTimeout {
		return false, err
	}
	return err == nil, nil
}

// findHealth returns e if the server implements its health path, and otherwise the first of e's candidates that
// identifies itself at its own. If none does, or e is stated, findHealth returns e with an empty HealthPath.
func (inv *Inventory) findHealth(ctx context.Context, pod *core.Pod, e engine.Engine) (engine.Engine, error) {
	at := pod.OpenAI
	if e.HealthPath != "" {
		_, err := inv.get(ctx, at, e.HealthPath)
		switch status := responseStatus(err); {
		case status == 0:
			return e, err
		case status == http.StatusOK, status >= 500, status == e.UnreadyStatus:
			return e, nil
		}
	}
	if pod.Engine != "" {
		e.HealthPath = ""
		return e, nil
	}
	_, err := inv.get(ctx, at, engine.AbsentPath)
	absent := responseStatus(err)
	if absent == 0 {
		return e, err
	}
	for _, candidate := range e.Candidates() {
		body, err := inv.get(ctx, at, candidate.HealthPath)
		switch status := responseStatus(err); {
		case status == 0:
			return e, err
		case status == absent: // it says nothing about this path
		case status >= 500, bytes.Contains(body, []byte(candidate.HealthText)):
			return candidate, nil
		}
	}
	e.HealthPath = ""
	return e, nil
}

// markAdapters sets the base of models that are named like Triton's adapters.
func (inv *Inventory) markAdapters(ctx context.Context, last *state, s *Server) {
	infix := s.Engine.AdapterInfix
	if s.KServe {
		infix = engine.Named(engine.Triton).AdapterInfix
	}
	if infix == "" {
		return
	}
	s.Models = slices.Clone(s.Models)
	listed := engine.Index(s.Models)
	for i, m := range s.Models {
		base, _, ok := strings.Cut(string(m.Name), infix)
		mayBeAdapter := ok && listed[core.ModelName(base)] != nil && m.Base == ""
		if mayBeAdapter && !inv.isSeparateModel(ctx, last, s, m.Name) {
			s.Models[i].Base = core.ModelName(base)
		}
	}
}

// isSeparateModel reports whether a name like an adapter's is that of a model on the pod's KServe port.
func (inv *Inventory) isSeparateModel(ctx context.Context, last *state, s *Server, name core.ModelName) bool {
	switch known := last.served[name]; {
	case !s.KServe:
		return false
	case s.index != nil:
		return !s.index.lacks(name)
	case known != nil && len(s.Models) > modelsPerRound:
		return known.Base == ""
	default:
		observed, _, _ := inv.client.ModelReady(ctx, last.pod.HTTP, name)
		return observed == core.SawReady
	}
}

// listAddress returns the address of a pod's model list, if it has one.
func (s *state) listAddress() netip.AddrPort { return cmp.Or(s.pod.OpenAI, s.pod.HTTP) }

// readListAgain reads the model list at a pod's OpenAI address, on a kept connection if there is one.
func (inv *Inventory) readListAgain(ctx context.Context, s *state, at netip.AddrPort) (engine.List, error) {
	defer inv.noteListTime(at, time.Now())
	if at == s.pod.OpenAI {
		if status, body := inv.getKept(ctx, s, engine.ModelsPath); status == http.StatusOK {
			return inv.parseList(at, body)
		}
	}
	return inv.readList(ctx, inv.client, at)
}

// listBuffers holds the buffers for model lists, which are read in every round and can take megabytes.
var listBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func (inv *Inventory) readList(ctx context.Context, c *triton.Client, at netip.AddrPort) (engine.List, error) {
	body := listBuffers.Get().(*bytes.Buffer)
	defer listBuffers.Put(body)
	defer inv.noteListTime(at, time.Now())
	if err := inv.getInto(ctx, c, at, inv.pathAt(at, engine.ModelsPath), body); err != nil {
		return engine.List{}, err
	}
	return inv.parseList(at, body.Bytes())
}

// parseList returns the model list in a response from the pod at an address. The result must not be modified.
func (inv *Inventory) parseList(at netip.AddrPort, body []byte) (engine.List, error) {
	s := inv.at(at)
	lists, err := s.lists.Update(body)
	if err != nil {
		return engine.List{}, err
	}
	inv.updateAt(at, func(s *state) { s.lists = lists })
	list := lists.List()
	if s.pod.Engine != "" {
		list = list.As(engine.Named(s.pod.Engine))
	}
	return list, nil
}

// info reads the engine's description of itself at path, which may be empty.
func (inv *Inventory) info(ctx context.Context, at netip.AddrPort, path string) (info engine.Info, err error) {
	if path == "" {
		return info, nil
	}
	body, err := inv.get(ctx, at, path)
	if err == nil {
		err = json.Unmarshal(body, &info)
	}
	return info, err
}

// unlessAbsent drops the error for a missing path: that of another engine version, or behind a proxy that passes
// only /v1.
func unlessAbsent(err error) error {
	if statusOf(err) == http.StatusNotFound {
		return nil
	}
	return err
}

// requestError is a request's error with its health classification.
type requestError struct {
	observed core.ObservationKind
	err      error
}

func (e *requestError) Error() string { return e.err.Error() }
func (e *requestError) Unwrap() error { return e.err }

func (inv *Inventory) get(ctx context.Context, at netip.AddrPort, path string) ([]byte, error) {
	var body bytes.Buffer
	if err := inv.getInto(ctx, inv.client, at, path, &body); err != nil {
		return nil, err
	}
	return body.Bytes(), nil
}

func (inv *Inventory) getInto(ctx context.Context, c *triton.Client, at netip.AddrPort, path string, body *bytes.Buffer) error {
	began := time.Now()
	observed, err := c.FetchInto(ctx, at, path, "", body)
	inv.recordResponse(at, began, err)
	if err != nil {
		return &requestError{observed, err}
	}
	return nil
}

// sightOf converts a request's error, which may be nil, to a health observation.
func observationOf(err error) core.ObservationKind {
	if e, ok := errors.AsType[*requestError](err); ok {
		return e.observed
	}
	if err != nil {
		return core.SawNotReady
	}
	return core.SawReady
}

// statusOf returns the HTTP status in err, or 0.
func statusOf(err error) int {
	if e, ok := errors.AsType[*triton.StatusError](err); ok {
		return e.Status
	}
	return 0
}

// responseStatus returns the status of a request that ended with err, which may be nil. It is 0 without a response.
func responseStatus(err error) int {
	if err == nil {
		return http.StatusOK
	}
	return statusOf(err)
}

// kindOf summarizes an error without the parts that vary, such as source ports.
func kindOf(err error) string {
	return fmt.Sprint(observationOf(err), statusOf(err), errors.Is(err, errHandshake))
}
