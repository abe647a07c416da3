package home

import (
	"testing"
)

func TestChooseTarget(t *testing.T) {
	idle, service := ServeIn("/home"), ServeIn(ServiceDir)
	service.Admin = "127.0.0.1:8488"
	agent := Gateway{Command: Agent, Dir: "/home", Keys: "/cwd/keys.yaml"}
	both := []Gateway{service, agent}
	for name, c := range map[string]struct {
		surroundings
		kind Kind
		keys string
	}{
		"nothing yet":                {surroundings{}, Stopped, idle.Keys},
		"a file in the directory":    {surroundings{cwdKeys: agent.Keys, keysFiles: []string{agent.Keys}}, Stopped, agent.Keys},
		"and in the state directory": {surroundings{cwdKeys: agent.Keys, keysFiles: []string{idle.Keys, agent.Keys}}, Stopped, idle.Keys},
		"a stale file and a fleet":   {surroundings{hasFleet: true, cwdKeys: agent.Keys, keysFiles: []string{agent.Keys}}, Fleet, ""},
		"a stale file and a gateway": {surroundings{running: both[:1], cwdKeys: agent.Keys, keysFiles: []string{agent.Keys}}, Running, service.Keys},
		"a gateway reads that file":  {surroundings{running: both, cwdKeys: agent.Keys}, Running, agent.Keys},
		"a gateway and a fleet":      {surroundings{running: both, hasFleet: true}, Running, service.Keys},
		"--keys of a gateway":        {surroundings{running: both, Selection: Selection{Keys: agent.Keys}}, Running, agent.Keys},
		"--keys of none":             {surroundings{running: both, Selection: Selection{Keys: "/other.yaml"}}, Stopped, "/other.yaml"},
		"--admin of a gateway":       {surroundings{running: both, hasFleet: true, Selection: Selection{Admin: "http://127.0.0.1:8488"}}, Running, service.Keys},
		"--admin of a director":      {surroundings{running: both, Selection: Selection{Admin: "127.0.0.1:8088"}}, Fleet, ""},
		"--as":                       {surroundings{running: both, Selection: Selection{Signs: true}}, Fleet, ""},
	} {
		c.idle = idle
		if got := c.choose(); got.Kind != c.kind || got.Keys != c.keys {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
