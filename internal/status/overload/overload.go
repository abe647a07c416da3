// Package overload describes to operators why an agent's clients wait or fail: which keys hold each model, how long first
// tokens take, and which pods keep failing. Routing never depends on it. It performs no I/O.
package overload

import (
	"cmp"
	"slices"
)

// Report is one agent's view. It covers the requests on the agent's pods and in its queues, from whichever region they
// came, so the sum of all reports has each request once.
type Report struct {
	Region string       `json:"region"`
	Models []Model      `json:"models,omitempty"`
	Pods   []FailingPod `json:"failing_pods,omitempty"`
	// SubjectClaims maps the name of each token issuer to the claim that identifies its callers.
	SubjectClaims map[string]string `json:"subject_claims,omitempty"`
	// Caps has an entry for each API key in Models that exists.
	Caps map[string]Cap `json:"caps,omitempty"`
}

// Cap is the limit on concurrent requests that would stop a key's flood.
type Cap struct {
	// PerUser means that the key names its users, one of whom could use up a limit on the whole key.
	PerUser bool `json:"per_user,omitempty"`
	// Present is the limit's value now, or 0 for none.
	Present int `json:"present,omitempty"`
}

// Model is the part of a report for one model.
type Model struct {
	Name string `json:"name"`
	Holders
	// TTFT is the mean time to first token, with queue time, of as many recent requests as Samples says.
	TTFT    float64 `json:"ttft_ms,omitempty"`
	Samples int     `json:"samples,omitempty"`
}

// Requests counts requests in progress.
type Requests struct {
	Running int `json:"running"`
	Queued  int `json:"queued"`
}

// Total returns the number of running and queued requests.
func (r Requests) Total() int { return r.Running + r.Queued }

// Plus returns the sum of r and other.
func (r Requests) Plus(other Requests) Requests {
	return Requests{r.Running + other.Running, r.Queued + other.Queued}
}

// Key has the requests of one API key or token subject.
type Key struct {
	ID string `json:"key"` // empty without authentication
	Requests
}

// User has the requests of one named user of a key.
type User struct {
	Key  string `json:"key"`
	Name string `json:"user"`
	Requests
}

// Holders divides a model's requests by key.
type Holders struct {
	Keys   []Key    `json:"keys,omitempty"`  // those with the most requests, in descending order
	Others Requests `json:"others,omitzero"` // of all other keys
	// Users has those keys' users with the most requests, in descending order. Their requests are part of Keys.
	Users []User `json:"users,omitempty"`
}

// UsersOf returns the listed users of a key.
func (h Holders) UsersOf(key string) []User {
	return slices.DeleteFunc(slices.Clone(h.Users), func(u User) bool { return u.Key != key })
}

// All returns the requests of all keys.
func (h Holders) All() Requests {
	sum := h.Others
	for _, k := range h.Keys {
		sum = sum.Plus(k.Requests)
	}
	return sum
}

// Sum adds up parts, in which a key may appear several times, and lists at most limit keys and as many users.
func Sum(limit int, parts ...Holders) (sum Holders) {
	byID := map[string]Requests{}
	for _, part := range parts {
		sum.Others = sum.Others.Plus(part.Others)
		for _, k := range part.Keys {
			byID[k.ID] = byID[k.ID].Plus(k.Requests)
		}
	}
	for id, r := range byID {
		if r.Running = max(0, r.Running); r.Total() > 0 {
			sum.Keys = append(sum.Keys, Key{id, r})
		}
	}
	slices.SortFunc(sum.Keys, func(a, b Key) int { return cmp.Or(cmp.Compare(b.Total(), a.Total()), cmp.Compare(a.ID, b.ID)) })
	if len(sum.Keys) > limit {
		sum.Others = Holders{Keys: sum.Keys[limit:], Others: sum.Others}.All()
		sum.Keys = sum.Keys[:limit]
	}
	users := sumUsers(sum.Keys, parts)
	sum.Users = users[:min(len(users), limit)]
	return sum
}

// sumUsers adds up the users of the given keys, and sorts them by their requests.
func sumUsers(keys []Key, parts []Holders) (all []User) {
	byName := map[User]Requests{}
	for _, part := range parts {
		for _, u := range part.Users {
			name := User{Key: u.Key, Name: u.Name}
			byName[name] = byName[name].Plus(u.Requests)
		}
	}
	for u, r := range byName {
		u.Requests = Requests{max(0, r.Running), r.Queued}
		if u.Total() > 0 && slices.ContainsFunc(keys, func(k Key) bool { return k.ID == u.Key }) {
			all = append(all, u)
		}
	}
	slices.SortFunc(all, func(a, b User) int {
		return cmp.Or(cmp.Compare(b.Total(), a.Total()), cmp.Compare(a.Key, b.Key), cmp.Compare(a.Name, b.Name))
	})
	return all
}

// FailingPod is a pod that keeps failing a large part of its requests for a model.
type FailingPod struct {
	Pod      string `json:"pod"`
	Model    string `json:"model"`
	Failed   int    `json:"failed"`
	Requests int    `json:"requests"`
}

// Busy names the keys that hold and wait for a model whose slots are taken in some region.
type Busy struct {
	Model  string `json:"model"`
	Region string `json:"region,omitempty"` // absent for the sum of all regions
	Holders
	// Advice says how to cap the first key, if others wait because of it. It introduces Cap, which is a command or a line of
	// configuration.
	Advice string `json:"advice,omitempty"`
	Cap    string `json:"cap,omitempty"`
	// Warnings name the agents whose requests are missing.
	Warnings []string `json:"warnings,omitempty"`
}
