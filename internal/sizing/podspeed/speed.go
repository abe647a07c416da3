// Package podspeed describes how long a pod takes for a request, depending on how many it runs at once, and fits that
// to the requests that pods have served. Directors and drills judge a fleet by the same model. It performs no I/O.
package podspeed

import "time"

// Usable is the part of their throughput that pods can be asked for. Above it, random arrivals form long queues.
const Usable = 0.9

// Speed is a pod's performance. A response without text counts as one token.
type Speed struct {
	// First, plus Prompt for each input token, is the time to the first token on an idle pod. FirstCrowd is the fraction
	// that each further running request adds.
	First      time.Duration `json:"first_ns"`
	Prompt     time.Duration `json:"prompt_ns"`
	FirstCrowd float64       `json:"first_crowd"`
	// Token is the time between tokens on an idle pod. Crowd is what each further running request adds.
	Token time.Duration `json:"token_ns"`
	Crowd time.Duration `json:"crowd_ns"`
}

// Seconds returns how long a request with so many tokens runs, as one of so many on its pod.
func Seconds(s Speed, prompt, answer, running float64) float64 {
	others := max(0, running-1)
	first := (s.First.Seconds() + prompt*s.Prompt.Seconds()) * (1 + others*s.FirstCrowd)
	return first + max(0, answer-1)*(s.Token.Seconds()+others*s.Crowd.Seconds())
}

// Throughput returns how many such requests a pod completes in a second.
func Throughput(s Speed, prompt, answer, running float64) float64 {
	return running / max(time.Microsecond.Seconds(), Seconds(s, prompt, answer, running))
}
