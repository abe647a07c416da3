package home

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// Selection is what a command line says about its target.
type Selection struct {
	Keys  string // the value of --keys, if it was given
	Admin string // the address that --admin or $RHUMB_ADMIN names
	Signs bool   // --as was given
}

// IsExplicit reports whether the user has named the target.
func (s Selection) IsExplicit() bool { return s.Keys != "" || s.Admin != "" || s.Signs }

// Find is the only rule by which a command chooses its target. Flags decide first, then a gateway that runs here, then the
// fleet, and last the gateway that has run most recently. Without a state directory, a [Stopped] one has no paths.
func Find(s Selection) *Installation {
	stored := StoredContext() // a damaged context is no reason to refuse a gateway
	hasFleet := stored.IsFleet() || os.Getenv("RHUMB_OPERATOR") != ""
	live, all := running(), stopped()
	first := func(among []Gateway, matches func(Gateway) bool, otherwise *Installation) *Installation {
		if i := slices.IndexFunc(among, matches); i >= 0 {
			return among[i].installation()
		}
		return otherwise
	}
	switch keys := absolute(s.Keys); {
	case keys != "":
		reads := func(g Gateway) bool { return SameFile(g.Keys, keys) && !g.Store().HasGrown() }
		return first(slices.Concat(live, all, idle()), reads, &Installation{Kind: Stopped, Gateway: Gateway{Keys: keys, Pepper: PepperBeside(keys)}})
	case s.Signs:
		return &Installation{Kind: Fleet}
	case s.Admin != "":
		return first(live, func(g Gateway) bool { return g.Admin == strings.TrimPrefix(s.Admin, "http://") }, &Installation{Kind: Fleet})
	case len(live) > 0:
		i := live[0].installation()
		if len(stored.Admin) > 0 && hasFleet {
			i.Warnings = []string{"this is for rhumb " + i.Command + ", which is running; for the fleet, pass --admin " + stored.Admin[0]}
		}
		return i
	case hasFleet:
		return &Installation{Kind: Fleet}
	case len(all) == 0:
		return &Installation{Kind: Stopped}
	}
	i := all[0].installation()
	for _, other := range idle() {
		if other.Dir != i.Dir {
			i.Warnings = append(i.Warnings, fmt.Sprintf("this does not affect a gateway that uses %s; for that one, set %s=%[1]s", other.Dir, Variable))
		}
	}
	return i
}

// LastIn returns the gateway that runs in a state directory, or else the one that has run there most recently.
func LastIn(dir string) *Installation {
	if live := RunningIn(dir); len(live) > 0 {
		return live[0]
	}
	if dir == "" {
		return &Installation{Kind: Stopped}
	}
	return lastStartedFirst(usedIn(dir))[0].installation()
}

// RunningIn returns the gateways that run in a state directory. They share its signed changes.
func RunningIn(dir string) (all []*Installation) {
	for _, g := range gatewaysIn(dir) {
		if dir != "" && g.isRunning() {
			all = append(all, g.installation())
		}
	}
	return all
}

// ServeIsRunning reports whether rhumb serve runs in a directory of [Searched].
func ServeIsRunning() bool {
	return slices.ContainsFunc(running(), func(g Gateway) bool { return g.Command == Serve })
}
