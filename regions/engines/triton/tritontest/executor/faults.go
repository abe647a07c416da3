package executor

import (
	"context"
	"log/slog"
	"sync"
)

// Zombie is the failure mode of a backend that has died but still passes its readiness check.
type Zombie int

// The states of a backend.
const (
	Alive   Zombie = iota // requests are served normally
	Hanging               // requests are accepted and never answered
	Failing               // new and in-flight requests fail
)

// String returns the state's name for logs.
func (z Zombie) String() string { return [...]string{"alive", "hanging", "failing"}[z] }

// deadText is vLLM's error message for a dead engine.
const deadText = "Error generating stream: EngineCore encountered an issue. See stack trace (above) for the root cause."

// Faults holds the faults injected into a pod. They persist across restarts.
type Faults struct {
	log *slog.Logger

	mu             sync.Mutex    // guards the fields below
	open           chan struct{} // closed while the pod does not hang
	hung           bool
	slow           int
	notReady       map[string]bool
	permille       int    // share of requests that fail
	message        string // error message of those requests
	accumulator    int    // grows by permille per request; a request fails when it reaches 1000
	inBand         int    // remaining streams to fail in-band
	inBandAt       int    // responses sent before an in-band failure
	coreExits      bool
	zombies        map[string]Zombie
	zombiesChanged chan struct{} // closed and replaced when zombies changes
}

// NewFaults returns a Faults with no fault active.
func NewFaults(log *slog.Logger) *Faults {
	f := &Faults{log: log, open: make(chan struct{}), zombiesChanged: make(chan struct{})}
	f.notReady = map[string]bool{}
	f.zombies = map[string]Zombie{}
	close(f.open)
	return f
}

// Hang makes the pod accept connections and read requests without responding, until Hang(false).
// Open streams stall and no connection is refused. This simulates a stopped process or a
// black-holed host.
func (f *Faults) Hang(on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if on == f.hung {
		return
	}
	f.hung = on
	if on {
		f.open = make(chan struct{})
	} else {
		close(f.open)
	}
	f.log.Info("fault setting changed", "hang", on)
}

// Slow multiplies the prefill, token and load times of all models by n, starting with the next
// token. A value of 1 or less restores normal speed.
func (f *Faults) Slow(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.slow = n
	f.log.Info("fault setting changed", "slow", n)
}

// NotReady makes the readiness check of a loaded model fail, as a dead backend
// process does: 400 for the model and for the server. Requests are still served.
func (f *Faults) NotReady(model string, on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.notReady[model] = on
	f.log.Info("fault setting changed", "not_ready", on, "model", model)
}

// ErrorRate makes the given share of requests fail with an internal error before their first
// token. Failures are deterministic and evenly spread: after n requests, exactly n × permille /
// 1000, rounded down, have failed. Each call resets the count.
func (f *Faults) ErrorRate(permille int) { f.setFailures(permille, simulatedFailure) }

// DeadRate is like ErrorRate but uses the error message of a dead vLLM engine. Triton reports
// both with status 400 if it has sent nothing yet, so only the message distinguishes a server
// fault from a bad request.
func (f *Faults) DeadRate(permille int) { f.setFailures(permille, deadText) }

func (f *Faults) setFailures(permille int, message string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.permille, f.accumulator, f.message = min(max(permille, 0), 1000), 0, message
	f.log.Info("fault setting changed", "error_permille", f.permille)
}

// FailInBand makes the given number of streams send an error event after the given number of
// responses (at least one) and then end cleanly. The status is 200, so the failure shows only in
// the body. Streams that end earlier are not counted.
func (f *Faults) FailInBand(streams, responses int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.inBand, f.inBandAt = streams, max(responses, 1)
	f.log.Info("fault setting changed", "in_band_errors", streams, "after_responses", f.inBandAt)
}

// Exiting puts the core in the exiting state while the endpoints keep serving: liveness and
// readiness checks return 503, and model requests fail. A normal shutdown reaches this state
// only after the HTTP endpoint has closed.
func (f *Faults) Exiting(on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.coreExits = on
	f.log.Info("fault setting changed", "exiting", on)
}

// Zombie kills or revives a model's backend. A dead backend serves no requests but keeps passing
// readiness checks.
func (f *Faults) Zombie(model string, how Zombie) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.zombies[model] = how
	f.notifyZombiesLocked()
	f.log.Info("fault setting changed", "zombie", how, "model", model)
}

func (f *Faults) notifyZombiesLocked() {
	close(f.zombiesChanged)
	f.zombiesChanged = make(chan struct{})
}

// Heal clears all faults. It does not restart a crashed pod.
func (f *Faults) Heal() {
	f.Hang(false)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.slow, f.permille, f.accumulator, f.inBand, f.coreExits = 1, 0, 0, 0, false
	clear(f.notReady)
	clear(f.zombies)
	f.notifyZombiesLocked()
	f.log.Info("injected faults cleared")
}

// waitWhileHung blocks while the pod hangs. It returns false if ctx is canceled first.
func (f *Faults) waitWhileHung(ctx context.Context) bool {
	f.mu.Lock()
	open := f.open
	f.mu.Unlock()
	select {
	case <-open:
		return true
	case <-ctx.Done():
		return false
	}
}

func (f *Faults) slowness() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return max(f.slow, 1)
}

func (f *Faults) isNotReady(model string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.notReady[model]
}

func (f *Faults) isExiting() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.coreExits
}

// nextFailure advances the ErrorRate sequence and reports whether this request fails, and with
// which message.
func (f *Faults) nextFailure() (message string, failing bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.accumulator += f.permille
	if f.accumulator < 1000 {
		return "", false
	}
	f.accumulator -= 1000
	return f.message, true
}

// failsInBand reports whether a stream should fail after its n-th response.
func (f *Faults) failsInBand(n int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.inBand == 0 || n != f.inBandAt {
		return false
	}
	f.inBand--
	return true
}

// checkBackend blocks while the model's backend hangs and returns errDead if it is failing.
func (f *Faults) checkBackend(ctx context.Context, model string) error {
	for {
		f.mu.Lock()
		how, zombiesChanged := f.zombies[model], f.zombiesChanged
		f.mu.Unlock()
		switch how {
		case Failing:
			return errDead
		case Hanging:
		default:
			return nil
		}
		select {
		case <-zombiesChanged:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
