package simulations

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Do is a kind of fault, as named by the key "do" in a timeline.
type Do string

// The kinds of fault. Each lasts for [Fault.For], or to the end of the drill.
const (
	LoseRegion   Do = "lose-region"   // the region's pods and agents are killed
	HideRegion   Do = "hide-region"   // all packets to and from the region are dropped
	Crash        Do = "crash"         // pods are killed; they come back after For
	CrashLoop    Do = "crash-loop"    // pods are killed repeatedly, at intervals of Every
	Hang         Do = "hang"          // pods are stopped (SIGSTOP)
	Slow         Do = "slow"          // pods take By times as long
	Fail         Do = "fail"          // pods return 500 for Share of requests but pass their probes
	Stall        Do = "stall"         // pods accept requests and pass their probes, but generate nothing
	Invalid      Do = "invalid"       // one client sends a region an invalid request at intervals of Every
	Fatal        Do = "fatal"         // one client sends a region one request that kills every pod that runs it
	Preempt      Do = "preempt"       // pods are terminated and have Grace to finish their requests
	Rollout      Do = "rollout"       // pods are replaced one at a time, at intervals of Every
	Drain        Do = "drain"         // an operator drains a region
	Weight       Do = "weight"        // an operator scales a region's planned traffic by Share
	Freeze       Do = "freeze"        // an operator freezes the plan, except for failover
	Scale        Do = "scale"         // a model is scaled to To pods
	Surge        Do = "surge"         // load around Near, or everywhere, is multiplied by By
	Partition    Do = "partition"     // Region or Director is partitioned from To
	Silence      Do = "silence"       // a region or director is cut off from gossip but keeps serving
	Weather      Do = "weather"       // packet Loss and Delay are added to a region's paths, or to all
	Link         Do = "link"          // the path between the gateways of Region and To gets a rate of Mbit, and packet Loss
	LoseDirector Do = "lose-director" // a director and its name server are killed
	LoseResolver Do = "lose-resolver" // all resolvers of one kind are down
	Skew         Do = "skew"          // the clock of a region or director jumps by Shift
	PoisonRTT    Do = "poison-rtt"    // a region reports RTTs multiplied by By
	Lie          Do = "lie"           // a region reports its slots multiplied by By
	BadConfig    Do = "bad-config"    // an invalid config is pushed
	Late         Do = "late"          // a director's messages are delayed by Delay
	Upgrade      Do = "upgrade"       // a director restarts, or a region's agents do at intervals of Every
)

// Fault is one entry of a timeline.
type Fault struct {
	At  time.Duration `yaml:"at"`
	Do  Do            `yaml:"do"`
	For time.Duration `yaml:"for"` // 0 means until the end of the drill

	Region   core.RegionID  `yaml:"region"`
	Director string         `yaml:"director"`
	Model    core.ModelName `yaml:"model"`
	// Pods is the number of pods affected, starting with the first. Zero means all.
	Pods int `yaml:"pods"`
	// To is the other side of a partition (a region's or director's name) or of a link, or the number of pods
	// to scale to.
	To       string        `yaml:"to"`
	Resolver int           `yaml:"resolver"` // index into [Clients.Resolvers]
	Near     string        `yaml:"near"`     // a location, as in [Region.At]
	By       float64       `yaml:"by"`
	Share    core.Permille `yaml:"share"`
	Mbit     float64       `yaml:"mbit"`
	Loss     core.Permille `yaml:"loss"`
	Delay    time.Duration `yaml:"delay"`
	Shift    time.Duration `yaml:"shift"`
	Every    time.Duration `yaml:"every"`
	Grace    time.Duration `yaml:"grace"`
}

// FirstFault returns the start of the first fault after the warm-up, or the end of the drill if there
// is none.
func (d *Drill) FirstFault() time.Duration {
	first := d.For
	for _, f := range d.Timeline {
		if f.At > d.Warm {
			first = min(first, f.At)
		}
	}
	return first
}
