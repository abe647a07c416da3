package faults

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan"
)

// action injects a fault into some hosts. It lasts until [fleet.repair], except for [upgrade] and [inTurn], which end by themselves.
type action func(f *fleet, hosts []string)

func kill(f *fleet, hosts []string) {
	f.damage.lose(hosts...)
	for _, host := range hosts {
		f.damage.beginOutage(host, killed, f.now())
		if pod := f.pods[host]; pod != nil {
			pod.Crash()
		} else {
			f.expectNoError(f.daemons[host].Kill())
		}
	}
}

// freeze stops hosts whose kernel still accepts connections.
func freeze(f *fleet, hosts []string) {
	f.damage.lose(hosts...)
	for _, host := range hosts {
		f.damage.beginOutage(host, unreachable, f.now())
		if pod := f.pods[host]; pod != nil {
			pod.Hang(true)
		} else {
			f.signal(host, syscall.SIGSTOP)
		}
	}
}

// inTurn returns an action that takes one pod down every 5 s, each twice, and restores it after the given time. Requests
// therefore move to pods that have just returned, or that are about to fail.
func inTurn(takeDown action, down time.Duration) action {
	const every = 5 * time.Second
	return func(f *fleet, hosts []string) {
		for _, host := range slices.Repeat(hosts, 2) {
			takeDown(f, []string{host})
			client.Pause(f.Context(), down)
			f.expectNoError(f.restore(f.pods[host]))
			client.Pause(f.Context(), every-down)
		}
	}
}

// restore ends a pod's faults, and starts it if it has crashed.
func (f *fleet) restore(pod *tritontest.Pod) error {
	pod.Heal()
	if err := pod.Start(f.Context()); !errors.Is(err, tritontest.ErrRunning) {
		return err
	}
	return nil
}

// stall makes pods generate nothing, and breakPods makes them fail every request. Both still pass their health checks.
func stall(f *fleet, hosts []string)     { f.setBackends(hosts, tritontest.Hanging) }
func breakPods(f *fleet, hosts []string) { f.setBackends(hosts, tritontest.Failing) }

func (f *fleet) setBackends(hosts []string, state tritontest.Zombie) {
	f.damage.lose(hosts...)
	for _, host := range hosts {
		for model := range highLoad.clients {
			f.pods[host].Zombie(model, state)
		}
	}
}

// partitionFrom returns an action that drops all packets between its hosts and those of others that are not among them.
func partitionFrom(others ...string) action {
	return func(f *fleet, hosts []string) {
		for _, host := range hosts {
			for _, other := range without(others, hosts...) {
				if other == viaConnect {
					f.damage.beginOutage(host, unreachable, f.now())
				}
				f.damage.cut(host, other)
				_, err := f.wan.Apply(wan.Order{Do: "cut", From: host, To: other})
				f.expectNoError(err)
			}
		}
	}
}

func without(hosts []string, excluded ...string) []string {
	return slices.DeleteFunc(slices.Clone(hosts), func(host string) bool { return slices.Contains(excluded, host) })
}

// drain returns an action that drains a region with the operator's command.
func drain(r regionSpec, options string) action {
	return func(f *fleet, _ []string) {
		f.damage.lose(r.pods...)
		f.rhumb("ns1", "drain "+r.name+" --reason test --force --admin 127.0.0.1:8088 --as operator "+options)
	}
}

// upgrade restarts hosts gracefully, each once the previous one is ready again.
func upgrade(f *fleet, hosts []string) {
	f.damage.lose(hosts...)
	for _, host := range hosts {
		if pod := f.pods[host]; pod != nil {
			_ = pod.Shutdown(f.Context()) // like Triton, it may have to close idle connections by force
			f.expectNoError(pod.Start(f.Context()))
			continue
		}
		f.damage.beginOutage(host, restarted, f.now())
		f.expectNoError(f.daemons[host].Stop(f.Context()))
		f.expectNoError(f.daemons[host].Start())
		f.awaitDaemon(host)
		f.damage.endOutages(host, f.now(), restarted)
	}
}

// repair ends all faults but drains, and waits until the daemons respond again.
func (f *fleet) repair() {
	_, err := f.wan.Apply(wan.Order{Do: "heal"})
	f.must(err)
	for _, pod := range f.pods {
		f.must(f.restore(pod))
	}
	for host, daemon := range f.daemons {
		f.must(daemon.Start())
		f.signal(host, syscall.SIGCONT)
	}
	for _, host := range gateways {
		f.awaitDaemon(host)
		f.damage.endOutages(host, f.now(), killed, unreachable)
	}
}

func (f *fleet) signal(host string, s syscall.Signal) {
	_, err := f.daemons[host].Signal(s, false)
	f.expectNoError(err)
}

// awaitDaemon waits for the readiness that paces a rolling update.
func (f *fleet) awaitDaemon(host string) {
	f.expectNoError(client.Until(f.Context(), func() error {
		if f.getAdmin(host, "/readyz") == nil {
			return errors.New(host + " is not ready")
		}
		return nil
	}))
}
