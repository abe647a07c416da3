package home

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// Files of rhumb serve in the state directory.
const (
	KeysName   = "keys.yaml"
	PepperName = "pepper"
	RoutesName = "routes.json" // up to release 0.9.0
	UsageName  = "usage.jsonl"
	LimitsName = "limits.json"
)

// The commands that run a gateway outside any fleet.
const (
	Serve = "serve"
	Agent = "agent"
)

// Gateway tells commands how to manage a gateway outside any fleet.
type Gateway struct {
	// Command is [Serve] or [Agent], and Dir is its state directory.
	Command string `json:"-"`
	Dir     string `json:"directory,omitempty"`
	// Admin is the address of the admin API, or "" if commands cannot call it.
	Admin     string `json:"admin,omitempty"`
	TokenFile string `json:"token_file,omitempty"`
	// Keys is empty if the gateway reads no keys file.
	Keys   string `json:"keys_file,omitempty"`
	Pepper string `json:"pepper_file,omitempty"`
	Routes string `json:"routes_file,omitempty"`
	Usage  string `json:"usage_file,omitempty"`
	Limits string `json:"state_file,omitempty"`
	// HasPolicyFile is set if the gateway may have keys that only it can list.
	HasPolicyFile bool `json:"has_policy_file,omitempty"`
	// Keyless is set for an agent whose configuration requires no keys.
	Keyless bool `json:"keyless,omitempty"`
}

// Store returns the gateway's signed changes. The gateways of one state directory are one fleet, and share them.
func (g *Gateway) Store() changefile.File {
	return changefile.File{Dir: g.Dir, Keys: g.Keys, Routes: g.Routes}
}

// ServeIn returns the default files of rhumb serve in a state directory.
func ServeIn(dir string) Gateway {
	return Gateway{
		Command: Serve, Dir: dir,
		Keys: filepath.Join(dir, KeysName), Pepper: filepath.Join(dir, PepperName), Routes: filepath.Join(dir, RoutesName),
		Usage: filepath.Join(dir, UsageName), Limits: filepath.Join(dir, LimitsName),
	}
}

func (g *Gateway) lockFile() string   { return filepath.Join(g.Dir, g.Command+".lock") }
func (g *Gateway) recordFile() string { return filepath.Join(g.Dir, g.Command+".json") }

// ErrClaimed means that another process has reserved the state directory.
var ErrClaimed = errors.New("another rhumb")

// Claim reserves the state directory for g's command, until the caller calls release or exits. It can then be claimed again.
func (g *Gateway) Claim() (release func(), err error) {
	lock, err := g.Lock()
	if err != nil {
		return nil, err
	}
	return func() { _ = lock.Close() }, nil
}

// Lock is like [Gateway.Claim], but the reservation lasts until every process that has the file has closed it.
func (g *Gateway) Lock() (*os.File, error) {
	if err := os.MkdirAll(g.Dir, 0o700); err != nil {
		return nil, err
	}
	lock, err := os.OpenFile(g.lockFile(), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	for range 5 { // isRunning holds the lock for a moment
		if err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	if err != nil {
		_ = lock.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("%w %s uses %s", ErrClaimed, g.Command, g.Dir)
		}
		return nil, fmt.Errorf("lock %s: %w", g.Dir, err)
	}
	_ = os.Chtimes(g.lockFile(), time.Time{}, time.Now()) // see lastStartedFirst
	if last, found := Recorded(g.Command, g.Dir); found && last.Admin != "" {
		last.Admin = "" // nothing listens there before the next announcement
		_ = last.Announce()
	}
	return lock, nil
}

// Announce makes [Find] return g. The caller must have claimed the directory. The record outlasts the claim, so that
// the files of a stopped gateway are known; only the lock says whether it runs.
func (g *Gateway) Announce() error {
	text, _ := json.MarshalIndent(g, "", "  ") // strings always marshal
	return atomicfile.Write(g.recordFile(), append(text, '\n'))
}

func (g *Gateway) isRunning() bool { return isLocked(g.lockFile()) }

// Recorded returns what a command has last announced in a state directory.
func Recorded(command, dir string) (g Gateway, found bool) {
	g = Gateway{Command: command, Dir: dir}
	text, err := userfile.Read(g.recordFile(), maxContext)
	if err != nil || json.Unmarshal(text, &g) != nil {
		return Gateway{}, false
	}
	return g.movedTo(dir), true
}

// movedTo returns g as it is after its state directory has been moved, copied or mounted at dir.
func (g Gateway) movedTo(dir string) Gateway {
	for _, file := range []*string{&g.TokenFile, &g.Keys, &g.Pepper, &g.Routes, &g.Usage, &g.Limits} {
		*file = rebase(*file, g.Dir, dir)
	}
	g.Dir = dir
	return g
}

// gatewaysIn returns rhumb serve in a state directory, whether or not it has ever run, and any agent that has.
func gatewaysIn(dir string) []Gateway {
	serve, found := Recorded(Serve, dir)
	if !found {
		serve = ServeIn(dir)
	}
	if alone, found := Recorded(Agent, dir); found {
		return []Gateway{serve, alone}
	}
	return []Gateway{serve}
}

// running returns the gateways that are running in the directories of [Searched], in that order.
func running() (all []Gateway) {
	for _, dir := range Searched() {
		all = append(all, gatewaysIn(dir)...)
	}
	return slices.DeleteFunc(all, func(g Gateway) bool { return !g.isRunning() })
}

// idle returns the default files of rhumb serve in each directory of [Searched] that this user can use, starting with the one in
// which it was started last.
func idle() (all []Gateway) {
	for _, dir := range Searched() {
		if _, err := os.ReadDir(dir); err == nil || dir != ServiceDir {
			all = append(all, ServeIn(dir))
		}
	}
	return lastStartedFirst(all)
}

// stopped is like [idle], but returns the files that each gateway has last used, and includes agents.
func stopped() (all []Gateway) {
	for _, serve := range idle() {
		all = append(all, usedIn(serve.Dir)...)
	}
	return lastStartedFirst(all)
}

// usedIn is like [gatewaysIn], but a gateway that has stored nothing, as after a failed start, does not hide another.
func usedIn(dir string) []Gateway {
	if used := slices.DeleteFunc(gatewaysIn(dir), func(g Gateway) bool { return len(g.mainFiles()) == 0 }); len(used) > 0 {
		return used
	}
	return gatewaysIn(dir)[:1]
}

// mainFiles returns those of the gateway's keys, routes and usage files that exist.
func (g *Gateway) mainFiles() []string {
	return slices.DeleteFunc([]string{g.Keys, g.Routes, g.Usage}, IsAbsent)
}

func lastStartedFirst(all []Gateway) []Gateway {
	started := func(g Gateway) (at time.Time) {
		if info, err := os.Stat(g.lockFile()); err == nil {
			at = info.ModTime()
		}
		return at
	}
	slices.SortStableFunc(all, func(a, b Gateway) int { return started(b).Compare(started(a)) })
	return slices.Compact(all)
}

// actAsOwner makes root act as the gateway's account until it calls restore. That account can then read the files that
// this process creates, and cannot direct it to write any others.
func (g *Gateway) actAsOwner() (restore func(), err error) {
	info, err := os.Lstat(g.lockFile())
	if errors.Is(err, fs.ErrNotExist) {
		info, err = os.Stat(g.Dir)
	}
	if err != nil || os.Geteuid() != 0 {
		return func() {}, nil //nolint:nilerr // a new directory has no owner yet
	}
	owner, group := info.Sys().(*syscall.Stat_t), os.Getegid()
	if owner.Uid == 0 {
		return func() {}, nil
	}
	restore = func() {
		_ = syscall.Seteuid(0) // the real user is still root
		_ = syscall.Setegid(group)
	}
	if err := errors.Join(syscall.Setegid(int(owner.Gid)), syscall.Seteuid(int(owner.Uid))); err != nil {
		restore()
		return nil, fmt.Errorf("act as the owner of %s: %w; run this command as that user", g.Dir, err)
	}
	return restore, nil
}
