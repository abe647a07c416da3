package home

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// Purpose is what a command needs of its target.
type Purpose uint8

// The purposes.
const (
	ForRoutes Purpose = iota
	ForKeys           // it may also work on keys.yaml in the working directory
	ForNewKey         // it starts the state directory's keys file, which ForKeys then prefers
	ForState          // it reads what a gateway has stored
)

// Selection is what a command line says about its target.
type Selection struct {
	Purpose Purpose
	Keys    string // the value of --keys, if it was given
	Admin   string // the address that --admin or $RHUMB_ADMIN names
	Signs   bool   // --as was given
}

// IsExplicit reports whether the user has named the target.
func (s Selection) IsExplicit() bool { return s.Keys != "" || s.Admin != "" || s.Signs }

func (s Selection) needsKeys() bool { return s.Purpose == ForKeys || s.Purpose == ForNewKey }

// Find is the only rule by which a command chooses its target. Without a state directory, a [Stopped] one has no paths.
func Find(selection Selection) *Installation {
	s := look(selection)
	i := s.choose()
	i.Warnings = s.warnings(i)
	return i
}

// surroundings holds the facts from which a command's target follows. Paths are absolute.
type surroundings struct {
	Selection
	running   []Gateway // outside any fleet
	hasFleet  bool      // rhumb init or join has stored a context, or $RHUMB_OPERATOR is set
	idle      Gateway   // last, for ForState; otherwise the default files of rhumb serve
	keysFiles []string  // those that exist: idle's, and then cwdKeys
	cwdKeys   string    // keys.yaml in the working directory, if it exists

	// These are only for warnings.
	last       Gateway // the one that was started last
	keyless    []Gateway
	otherIdle  []Gateway
	fleetAdmin string
}

func look(selection Selection) *surroundings {
	stored := StoredContext() // a damaged context is no reason to refuse a file
	s := &surroundings{Selection: selection, hasFleet: stored.IsFleet() || os.Getenv("RHUMB_OPERATOR") != ""}
	s.Keys = absolute(s.Keys)
	for _, g := range running() {
		if s.needsKeys() && g.Keys == "" {
			s.keyless = append(s.keyless, g)
		} else {
			s.running = append(s.running, g)
		}
	}
	if all := idle(); len(all) > 0 {
		s.idle, s.last = all[0], stopped()[0].installation().Gateway
		if s.Purpose == ForState {
			s.idle = s.last
		}
		s.otherIdle = slices.DeleteFunc(all, func(g Gateway) bool { return g.Dir == s.idle.Dir })
	}
	if len(stored.Admin) > 0 {
		s.fleetAdmin = stored.Admin[0]
	}
	if s.needsKeys() && !IsAbsent(KeysName) {
		s.cwdKeys = absolute(KeysName)
	}
	if s.Purpose == ForKeys {
		s.keysFiles = slices.DeleteFunc([]string{s.idle.Keys, s.cwdKeys}, IsAbsent)
	}
	return s
}

// choose is the rule. Flags decide first, then a gateway that runs here, then the fleet, and last the files of one that
// is not running.
func (s *surroundings) choose() *Installation {
	gateway := func(matches func(Gateway) bool, otherwise *Installation) *Installation {
		if i := slices.IndexFunc(s.running, matches); i >= 0 {
			return &Installation{Kind: Running, Gateway: s.running[i]}
		}
		return otherwise
	}
	reads := func(file string) func(Gateway) bool {
		return func(g Gateway) bool { return file != "" && SameFile(g.Keys, file) }
	}
	switch {
	case s.Keys != "":
		return gateway(reads(s.Keys), filesOf(s.Keys))
	case s.Signs:
		return &Installation{Kind: Fleet}
	case s.Admin != "":
		return gateway(func(g Gateway) bool { return g.Admin == strings.TrimPrefix(s.Admin, "http://") }, &Installation{Kind: Fleet})
	case len(s.running) > 0:
		return gateway(reads(s.cwdKeys), &Installation{Kind: Running, Gateway: s.running[0]})
	case s.hasFleet:
		return &Installation{Kind: Fleet}
	case len(s.keysFiles) > 0 && s.keysFiles[0] != s.idle.Keys:
		return filesOf(s.keysFiles[0])
	default:
		return &Installation{Kind: Stopped, Gateway: s.idle}
	}
}

// filesOf returns the installation that consists of a keys file and its pepper.
func filesOf(keys string) *Installation {
	if service := ServeIn(ServiceDir); keys == service.Keys {
		return &Installation{Kind: Stopped, Gateway: service}
	}
	return &Installation{Kind: Stopped, Gateway: Gateway{Keys: keys, Pepper: PepperBeside(keys)}}
}

// warnings names what a user may have meant, but a command on i does not affect.
func (s *surroundings) warnings(i *Installation) (all []string) {
	for _, g := range s.keyless {
		if s.Keys == "" {
			all = append(all, "rhumb "+g.Command+" is running without a keys file, and is not affected; set agent.auth there")
		}
	}
	if s.IsExplicit() {
		return all
	}
	if s.hasFleet && i.Kind != Fleet {
		all = append(all, "this is for rhumb "+i.Command+", which is running; for the fleet, pass --admin "+s.fleetAdmin)
	}
	if s.cwdKeys != "" && !SameFile(s.cwdKeys, i.Keys) {
		all = append(all, "this ignores keys.yaml in the working directory; to use that, pass --keys keys.yaml")
	}
	if s.needsKeys() && i.Kind == Stopped && IsFile(s.last.Keys) && !SameFile(s.last.Keys, i.Keys) {
		all = append(all, fmt.Sprintf("this does not affect the keys with which rhumb %s last ran; for those, pass --keys %s", s.last.Command, s.last.Keys))
	}
	for _, other := range s.otherIdle {
		if i.Kind == Stopped {
			all = append(all, fmt.Sprintf("this does not affect a gateway that uses %s; for that one, set %s=%[1]s", other.Dir, Variable))
		}
	}
	return all
}

// ServeIsRunning reports whether rhumb serve runs in a directory of [Searched].
func ServeIsRunning() bool {
	return slices.ContainsFunc(running(), func(g Gateway) bool { return g.Command == Serve })
}
