package simulations

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Do is what happens at a moment of a drill.
type Do string

// What can happen. Each lasts until its For is over, or for good.
const (
	LoseRegion   Do = "lose-region"   // its pods and agents are killed
	HideRegion   Do = "hide-region"   // a black hole: packets to and from it vanish
	Crash        Do = "crash"         // pods are killed; they come back after For
	CrashLoop    Do = "crash-loop"    // pods are killed again each Every
	Hang         Do = "hang"          // pods are stopped (SIGSTOP)
	Slow         Do = "slow"          // pods take By times as long
	Fail         Do = "fail"          // pods answer Share of their requests with 500, and their probes well
	Preempt      Do = "preempt"       // pods are told to end, with Grace to finish
	Rollout      Do = "rollout"       // all pods are replaced, one after another, each Every
	Drain        Do = "drain"         // an operator drains a region
	Weight       Do = "weight"        // an operator gives a region Share of what the plan would
	Freeze       Do = "freeze"        // an operator has the plan stay as it is, but for failover
	Scale        Do = "scale"         // the pods of a model become To
	Surge        Do = "surge"         // the load from Near a place, or from everywhere, becomes By times as much
	Partition    Do = "partition"     // Region or Director, and To, don't hear each other
	Silence      Do = "silence"       // a region's or director's gossip is lost, not its traffic
	Weather      Do = "weather"       // Loss and Delay on all paths of a region, or everywhere
	LoseDirector Do = "lose-director" // killed, its name server too
	LoseResolver Do = "lose-resolver" // resolvers of one kind are out
	Skew         Do = "skew"          // the clock of a region or director jumps by Shift
	PoisonRTT    Do = "poison-rtt"    // measured distances to a region are By times the truth
	Lie          Do = "lie"           // a region's status says By times its slots
	BadConfig    Do = "bad-config"    // a configuration that is broken is pushed
	Late         Do = "late"          // what a director says arrives Delay late
	Upgrade      Do = "upgrade"       // a region's agents or a director begin anew as of the next version, one after another, each Every
)

// Fault is one entry of a timeline.
type Fault struct {
	At  time.Duration `yaml:"at"`
	Do  Do            `yaml:"do"`
	For time.Duration `yaml:"for"` // 0 is to the end

	Region   regions.ID        `yaml:"region"`
	Director string            `yaml:"director"`
	Model    regions.ModelName `yaml:"model"`
	// Pods are how many pods of the region are struck, all with 0, from the first on.
	Pods int `yaml:"pods"`
	// To is the other side of a partition (a region's or director's name), or a number of
	// pods.
	To       string           `yaml:"to"`
	Resolver int              `yaml:"resolver"` // index of a kind
	Near     string           `yaml:"near"`     // a place, as of a [Region]
	By       float64          `yaml:"by"`
	Share    regions.Permille `yaml:"share"`
	Loss     regions.Permille `yaml:"loss"`
	Delay    time.Duration    `yaml:"delay"`
	Shift    time.Duration    `yaml:"shift"`
	Every    time.Duration    `yaml:"every"`
	Grace    time.Duration    `yaml:"grace"`
}
