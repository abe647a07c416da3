package proxy

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// The statuses and endings of Triton's errors for a model that is not loaded.
var (
	unloadedStatuses = []int{http.StatusBadRequest, http.StatusNotFound, http.StatusServiceUnavailable}
	unloadedStates   = regexp.MustCompile(`^(has no available versions|version \d+ is not at ready state|is not found)$`)
)

// hasUnloadedModel reports whether Triton has rejected the request because its model is not loaded, so that nothing ran.
// The whole message must match: one about a step of an ensemble may follow steps that did run.
func (a *podAttempt) hasUnloadedModel(res *http.Response) bool {
	var message string
	switch {
	case a.x.unaryCall():
		message = statusMessage(res.Header)
	case a.x.req.Frontend == core.HTTP && slices.Contains(unloadedStatuses, res.StatusCode):
		text, _ := peekError(res) // a partial body does not parse
		if podErr := resume.ParsePodError(text); podErr != nil {
			message = podErr.Text
		}
	}
	if message == "" {
		return false
	}
	name := cmp.Or(a.ownName(), string(a.x.req.Model))
	state, ok := strings.CutPrefix(message, "Request for unknown model: '"+name+"' ")
	return ok && unloadedStates.MatchString(state)
}

// hasAlternative reports whether the request could go anywhere but to its current pod.
func (x *exchange) hasAlternative(current place.Place) bool {
	maySpill := !x.req.NoSlot && !pool.Pinned(x.req) && x.search.CanSpill(x.proxy.opts.Now())
	return maySpill || x.hasUntriedPod(current)
}

// Triton's messages for requests that never left its queue. They are needed where its status says nothing: over gRPC,
// and from generate. The second is caused by the request's own timeout, so it says nothing about the pod's capacity.
const (
	queueFullMessage    = "Exceeds maximum queue size"
	queueTimeoutMessage = "Request timeout expired"
)

// isBusy reports whether an error message is a rejection by the queue of Triton or of its backend.
func isBusy(message string) bool {
	return strings.Contains(message, queueFullMessage) || strings.Contains(message, queueTimeoutMessage) || engine.SaysFull(message)
}

// refusal returns how a pod's response says that it had no room, or retry.Final if it does not. It also notes a router's
// 404 that may be its own failure.
func (a *podAttempt) refusal(res *http.Response) retry.Cause {
	x := a.x
	if a.cause == retry.Busy { // see checkGRPCResponse
		message := statusMessage(res.Header)
		byScheduler := a.status == http.StatusServiceUnavailable && strings.Contains(message, queueFullMessage)
		if byScheduler || engine.SaysFull(message) {
			return retry.QueueFull
		}
		return retry.Busy
	}
	if res.StatusCode == http.StatusNotFound && a.router != nil && !x.req.NoSlot && a.router.ForgetsModels {
		a.note(toldError) // the router's last worker may just have left
	}
	if res.StatusCode == http.StatusBadRequest && x.in.URL.Path == responsesPath {
		a.restoreStatus(res)
	}
	full := engine.MeansFull(res.StatusCode)
	mayHideRefusal := res.StatusCode == http.StatusBadRequest || res.StatusCode == http.StatusInternalServerError
	if !full && !mayHideRefusal {
		return retry.Final
	}
	start, _ := peekError(res)                           // a part may be enough
	needsWords := !full || x.req.Frontend != core.OpenAI // an OpenAI server's own status says enough
	switch text := string(start); {
	case needsWords && !x.req.NoSlot && engine.BodySaysFull(start):
		return retry.QueueFull
	case res.StatusCode == http.StatusBadRequest && x.generates() && isBusy(text):
		return retry.BusyTold
	case !full:
		return retry.Final
	case x.req.NoSlot, strings.Contains(text, queueTimeoutMessage):
		return retry.Busy
	case isBusy(text):
		return retry.QueueFull
	case a.status == http.StatusServiceUnavailable && a.rerun() < retry.IfRefused && a.place.Pod.IsOnlyRequest(x.proxy.opts.Now()):
		// An idle pod has cost a client its request, and would go on doing so if that did not count against it.
		return retry.Final
	default:
		return retry.Full
	}
}

// restoreStatus corrects the status of a response in which SGLang reports its full queue as an invalid request.
func (a *podAttempt) restoreStatus(res *http.Response) {
	text, _ := peekError(res) // a partial body does not parse
	if podErr := resume.ParsePodError(text); podErr != nil && podErr.Code == http.StatusServiceUnavailable {
		a.status = podErr.Code
		res.StatusCode = podErr.Code
	}
}
