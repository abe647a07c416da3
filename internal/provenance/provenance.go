// Package provenance defines the part of a drill that says what it was exported from. Reports show it, and simulations
// ignore it.
package provenance

import "time"

// Recorded describes the fleet that a drill was exported from.
type Recorded struct {
	Fleet string `yaml:"fleet"`
	Date  string `yaml:"date"`
	// Assumptions say what the drill leaves out or simplifies.
	Assumptions []string `yaml:"assumptions"`
	Peaks       []Peak   `yaml:"peaks"`
}

// Peak is what was measured of one model.
type Peak struct {
	Model string        `yaml:"model"`
	Date  string        `yaml:"date"`
	Rate  float64       `yaml:"rate"`
	P50   time.Duration `yaml:"ttft_p50"`
	P99   time.Duration `yaml:"ttft_p99"`
	// Unproven lists the regions whose pods may carry more than the drill says.
	Unproven []string `yaml:"unproven"`
	// Guesses say why the pods may also carry less.
	Guesses []string `yaml:"guesses"`
	Regions []Part   `yaml:"regions"`
}

// Part is a region during a peak.
type Part struct {
	Name string  `yaml:"name"`
	Pods int     `yaml:"pods"`
	Rate float64 `yaml:"rate"`
}

// PeakOf returns a model's peak, or the zero value. r may be nil.
func PeakOf(r *Recorded, model string) Peak {
	if r != nil {
		for _, p := range r.Peaks {
			if p.Model == model {
				return p
			}
		}
	}
	return Peak{}
}
