package reload

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/director/geo/geotest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// geoDatabase returns a GeoIP database of one network, which loads much faster than the built-in one.
func geoDatabase(t *testing.T) []byte {
	t.Helper()
	db, err := geotest.States(map[string]string{"81.2.69.0/24": "DE-BY"})
	if err != nil {
		t.Fatal(err)
	}
	return db
}

// withNewBuildTime returns a copy of db with a different build timestamp.
func withNewBuildTime(t *testing.T, db []byte) []byte {
	t.Helper()
	const key = "build_epoch"
	at := bytes.LastIndex(db, []byte(key))
	if at < 0 {
		t.Fatal("not a database")
	}
	db = bytes.Clone(db)
	db[at+len(key)+3]++ // skip two bytes of type and size
	return db
}

// Each reloadable change is applied automatically, exactly once.
func TestReloadAppliesChangesOnce(t *testing.T) {
	for what, c := range map[string]struct {
		file   string
		change func(r *rig)
		logged string
	}{
		"a setting":       {agentFile, func(r *rig) { r.edit("linger: 25s", "linger: 5s") }, "changed=[agent.linger]"},
		"the log's level": {agentFile, func(r *rig) { r.edit("level: info", "level: debug") }, "changed=[log.level]"},
		"two settings":    {agentFile, func(r *rig) { r.edit("linger: 25s", "linger: 5s\n  limits: {body: 1MiB}") }, `changed="[agent.linger agent.limits.body]"`},
		"auth switched off": {agentFile, func(r *rig) {
			r.edit(", keys_file: keys.yaml, pepper_file: pepper", "")
			r.edit("{mode: keys, keys_file: keys.yaml, pepper_file: pepper}", "{}")
		}, "agent.auth.keys_file"},
		"a record":                       {directorFile, func(r *rig) { r.edit("serial: 1", "serial: 2\n  static: [{name: www, type: A, value: 192.0.2.80}]") }, "zone.serial zone.static"},
		"a comment":                      {directorFile, func(r *rig) { r.edit("zone:", "# ours\nzone:") }, "changed=[]"},
		"API keys":                       {agentFile, func(r *rig) { r.Write("keys.yaml", strings.Replace(keysOf, "NAME", "two", 1)) }, "changed=\"[the content of agent.auth.keys_file]\""},
		"a pending withdrawal":           {agentFile, func(r *rig) { r.Write(".keys.yaml.pending-revoked-one-0", "") }, "changed=[]"},
		"the pepper":                     {agentFile, func(r *rig) { r.Write("pepper", configtest.Secret("other")) }, "the content of agent.auth.pepper_file"},
		"the admin token":                {agentFile, func(r *rig) { r.Write("admin.token", "other\n") }, "the content of admin.token_file"},
		"the gateway's certificate":      {agentFile, func(r *rig) { r.Server("gateway", 7, noon, noon.Add(300*configtest.Day)) }, "the content of agent.tls.cert_file the content of agent.tls.key_file"},
		"the admin certificate":          {agentFile, func(r *rig) { r.Server("admin", 7, noon, noon.Add(300*configtest.Day)) }, "the content of admin.tls.cert_file"},
		"the redirector's certificate":   {directorFile, func(r *rig) { r.Server("gateway", 7, noon, noon.Add(300*configtest.Day)) }, "the content of director.redirect.tls.cert_file"},
		"the zone file":                  {strings.Replace(directorFile, "serial: 1", "serial: 1\n  file: db.zone", 1), func(r *rig) { r.Write("db.zone", "www A 192.0.2.81\n") }, "the content of zone.file"},
		"one of several GeoIP databases": {listedFile, func(r *rig) { r.Write("world.mmdb", string(withNewBuildTime(r.t, geoDatabase(r.t)))) }, "the content of director.geo.files[0]"},
		"the GeoIP database":             {mappedFile, func(r *rig) { r.Write("world.mmdb", string(withNewBuildTime(r.t, geoDatabase(r.t)))) }, "the content of director.geo.file"},
	} {
		t.Run(what, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				r := newRig(t, c.file)
				r.watch()
				r.advance()
				r.wantReloads(0, 0)
				c.change(r)
				r.advance()
				r.wantReloads(1, 0)
				if !strings.Contains(r.last(), c.logged) {
					t.Errorf("logged %s, want %s", r.last(), c.logged)
				}
				if r.metric("") != 1 {
					t.Error("last reload gauge = 0, want 1")
				}
			})
		})
	}
}

// An invalid or restart-only change rejects the whole reload. It is logged once per version and
// again on SIGHUP. Reverting or fixing it triggers a successful reload.
func TestRefused(t *testing.T) {
	another := func(r *rig) {
		elsewhere := configtest.New(r.t, noon)
		elsewhere.Region("eu-west", "eu-west", noon, 300*configtest.Day, configtest.Endpoint(r.t, "http://192.0.2.10:8080"))
		for _, name := range []string{"eu-west.pem", "eu-west.key"} {
			b, err := os.ReadFile(elsewhere.Path(name))
			if err != nil {
				t.Fatal(err)
			}
			r.Write(name, string(b))
		}
	}
	for what, c := range map[string]struct {
		file        string
		change, fix func(r *rig)
		logged      string
	}{
		"syntax":      {agentFile, func(r *rig) { r.Write("rhumb.yaml", "agent: [") }, nil, "rhumb.yaml:1: invalid YAML"},
		"no file":     {agentFile, func(r *rig) { r.Remove("rhumb.yaml") }, nil, "read configuration"},
		"unknown key": {agentFile, func(r *rig) { r.edit("linger: 25s", "lingre: 25s") }, nil, "rhumb.yaml:14: agent.lingre: no such key"},
		"a restart": {agentFile, func(r *rig) { r.edit(`listen: [":8080"]`, `listen: [":8081"]`) }, nil,
			"a restart is required to change agent.listen; nothing was changed"},
		"both": {agentFile, func(r *rig) { r.edit("name: agent-1", "name: agent-2\n  learn_slots: false\n  limits: {body: 1MiB}") }, nil,
			"a restart is required to change agent.learn_slots, agent.name; nothing was changed"},
		"other role":         {directorFile, func(r *rig) { r.Write("rhumb.yaml", agentFile) }, nil, "a restart is required to change agent, director"},
		"broken keys":        {agentFile, func(r *rig) { r.Write("keys.yaml", "keys: 7\n") }, func(r *rig) { r.Write("keys.yaml", strings.Replace(keysOf, "NAME", "new", 1)) }, "keys.yaml:1: keys: is not a list"},
		"no keys":            {agentFile, func(r *rig) { r.Remove("keys.yaml") }, func(r *rig) { r.Write("keys.yaml", "keys: []") }, "keys.yaml does not exist"},
		"a key file emptied": {agentFile, func(r *rig) { r.Write("gateway.key", "") }, func(r *rig) { r.Server("gateway", 8, noon, noon.Add(99*configtest.Day)) }, "gateway.key is empty"},
		"a truncated GeoIP database": {mappedFile, func(r *rig) { r.Write("world.mmdb", string(geoDatabase(r.t)[:100])) }, func(r *rig) { r.Write("world.mmdb", string(geoDatabase(r.t))) },
			"rhumb.yaml:10: director.geo.file: load the GeoIP database"},
		"another fleet":      {agentFile, another, nil, "eu-west.pem was not signed by the CA in"},
		"no gossip key":      {agentFile, func(r *rig) { r.Write("gossip.key", "short") }, func(r *rig) { r.Write("gossip.key", configtest.Secret("other")) }, "gossip.key: line 1 must contain 32 bytes"},
		"the daemon refuses": {agentFile, func(r *rig) { r.applyErr = errApply; r.edit("linger: 25s", "linger: 5s") }, func(r *rig) { r.applyErr = nil; r.edit("linger: 25s", "linger: 6s") }, errApply.Error()},
	} {
		t.Run(what, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				r := newRig(t, c.file)
				pair := map[string]string{}
				for _, name := range []string{"eu-west.pem", "eu-west.key"} {
					b, err := os.ReadFile(r.Path(name))
					if err != nil {
						t.Fatal(err)
					}
					pair[name] = string(b)
				}
				r.watch()
				c.change(r)
				r.advance()
				r.wantReloads(0, 1)
				if !strings.Contains(r.last(), strings.ReplaceAll(c.logged, `"`, `\"`)) {
					t.Errorf("logged %s\nwant %s", r.last(), c.logged)
				}
				if r.metric("") != 0 {
					t.Error("last reload gauge = 1, want 0")
				}
				r.advance()
				r.wantReloads(0, 1)
				r.sighup()
				r.wantReloads(0, 2)
				if r.applyErr == nil && r.repeated != 2 {
					t.Errorf("the running configuration was applied again %d times, want once for each refusal", r.repeated)
				}
				if c.fix != nil {
					c.fix(r)
				} else {
					r.Write("rhumb.yaml", c.file)
					for name, text := range pair {
						r.Write(name, text)
					}
				}
				r.advance()
				r.wantReloads(1, 2)
				if r.metric("") != 1 {
					t.Error("last reload gauge = 0 after the fix, want 1")
				}
			})
		})
	}
}

// Logged changes are relative to the previous reload, not to startup.
func TestReloadLogsIncrementalChanges(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, agentFile)
		r.watch()
		for n, step := range []struct{ linger, changed string }{
			{"linger: 5s", "changed=[agent.linger]"},
			{"linger: 5s\n  limits: {body: 1MiB}", "changed=[agent.limits.body]"},
			{"linger: 25s\n  limits: {body: 1MiB}", "changed=[agent.linger]"},
		} {
			r.edit("linger: 25s", step.linger)
			r.advance()
			r.wantReloads(n+1, 0)
			if !strings.Contains(r.last(), step.changed) {
				t.Errorf("logged %s, want %s", r.last(), step.changed)
			}
		}
	})
}

// A half-written but valid file, here without its auth section, is not applied if it is completed
// before the next poll.
func TestHalfWritten(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, agentFile)
		r.watch()
		half, _, found := strings.Cut(agentFile, "  auth:")
		if !found {
			t.Fatal("the file has no auth at its end")
		}
		r.Write("rhumb.yaml", half)
		<-time.After(pollInterval)
		synctest.Wait()
		r.wantReloads(0, 0)
		r.edit("level: info", "level: debug")
		r.advance()
		r.wantReloads(1, 0)
		if got := r.applied[0].Agent.Auth.Mode; got != "keys" {
			t.Errorf("applied auth.mode %q", got)
		}
		r.Write("rhumb.yaml", half) // permanently this time
		r.advance()
		r.wantReloads(2, 0)
	})
}

// SIGHUP reloads even if nothing changed.
func TestSighup(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, agentFile)
		r.watch()
		for n := range 3 {
			r.sighup()
			r.wantReloads(n+1, 0)
		}
		r.advance()
		r.wantReloads(3, 0)
	})
}

// TestWatchDetectsReplacedFiles: a change is seen whichever way files are replaced.
func TestWatchDetectsReplacedFiles(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, agentFile)
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		// As Kubernetes mounts a ConfigMap: keys.yaml → ..data/keys.yaml, ..data → ..1.
		r.Write("..1/keys.yaml", strings.Replace(keysOf, "NAME", "one", 1))
		r.Remove("keys.yaml")
		must(os.Symlink("..1", r.Path("..data")))
		must(os.Symlink("..data/keys.yaml", r.Path("keys.yaml")))
		r.watch()
		r.advance()
		r.wantReloads(0, 0)

		r.Write("..2/keys.yaml", strings.Replace(keysOf, "NAME", "two", 1))
		must(os.Symlink("..2", r.Path("..data_tmp")))
		must(os.Rename(r.Path("..data_tmp"), r.Path("..data")))
		must(os.RemoveAll(r.Path("..1")))
		r.advance()
		r.wantReloads(1, 0)

		// As editors write: a new file, renamed over the old one; of the same size and
		// with the same time.
		info, err := os.Stat(r.path)
		must(err)
		updated := r.Write(".rhumb.yaml.swp", strings.Replace(agentFile, "linger: 25s", "linger: 35s", 1))
		must(os.Chtimes(updated, info.ModTime(), info.ModTime()))
		must(os.Rename(updated, r.path))
		r.advance()
		r.wantReloads(2, 0)
		if got := r.applied[1].Agent.Linger; got != 35*time.Second {
			t.Errorf("linger is %v", got)
		}

		// In place, with the same size and time: on a file system with a coarse clock.
		info, err = os.Stat(r.path)
		must(err)
		r.edit("linger: 25s", "linger: 45s")
		must(os.Chtimes(r.path, info.ModTime(), info.ModTime()))
		r.advance()
		r.wantReloads(3, 0)
	})
}

// A change made while the daemon starts must not be missed.
func TestChangedBeforeFirstPoll(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, agentFile)
		r.watch(func() { r.edit("linger: 25s", "linger: 5s") })
		r.advance()
		r.wantReloads(1, 0)
	})
}

// A newly referenced file is watched even while it is missing or invalid.
func TestNewFile(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, agentFile)
		r.watch()
		r.edit("keys_file: keys.yaml", "keys_file: more.yaml")
		r.advance()
		r.wantReloads(0, 1)
		r.Write("more.yaml", "keys: 7\n")
		r.advance()
		r.wantReloads(0, 2)
		r.Write("more.yaml", strings.Replace(keysOf, "NAME", "more", 1))
		r.advance()
		r.wantReloads(1, 2)
		r.Write("more.yaml", strings.Replace(keysOf, "NAME", "less", 1))
		r.advance()
		r.wantReloads(2, 2)
		r.Write("keys.yaml", "which nobody reads any more")
		r.advance()
		r.wantReloads(2, 2)
	})
}

// TestReloadKeepsPrecedence: a reload gives the same precedence as the start.
func TestReloadKeepsPrecedence(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, agentFile)
		r.source.Environ = []string{"RHUMB_AGENT_LIMITS_BODY=2MiB", "RHUMB_AGENT_LINGER=3s", "HOME=x"}
		r.source.Set = []string{"agent.linger=7s"}
		r.watch()
		r.edit("linger: 25s", "linger: 5s\n  limits: {read_timeout: 30s}")
		r.advance()
		r.wantReloads(1, 0)
		if !strings.Contains(r.last(), "changed=[agent.limits.read_timeout]") {
			t.Errorf("logged %s", r.last())
		}
		a := r.applied[0].Agent
		if a.Linger != 7*time.Second || a.Limits.Body != 2<<20 || a.Limits.ReadTimeout != 30*time.Second {
			t.Errorf("linger %v, body %v, read_timeout %v; want 7s of the flag, 2MiB of the environment, 30s of the file", a.Linger, a.Limits.Body, a.Limits.ReadTimeout)
		}
	})
}
