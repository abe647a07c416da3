package simulations

import "time"

// Recorded describes the fleet that a drill was exported from. Reports show it, and simulations ignore it.
type Recorded struct {
	Fleet string `yaml:"fleet"`
	Date  string `yaml:"date"`
	// Assumptions say what the drill leaves out or simplifies.
	Assumptions []string       `yaml:"assumptions"`
	Peaks       []RecordedPeak `yaml:"peaks"`
}

// RecordedPeak is what was measured of one model.
type RecordedPeak struct {
	Model string        `yaml:"model"`
	Date  string        `yaml:"date"`
	Rate  float64       `yaml:"rate"`
	P50   time.Duration `yaml:"ttft_p50"`
	P99   time.Duration `yaml:"ttft_p99"`
	// Unproven lists the regions whose pods may carry more than the drill says.
	Unproven []string `yaml:"unproven"`
	// Guesses say why the pods may also carry less.
	Guesses []string         `yaml:"guesses"`
	Regions []RecordedRegion `yaml:"regions"`
}

// RecordedRegion is a region during a peak.
type RecordedRegion struct {
	Name string  `yaml:"name"`
	Pods int     `yaml:"pods"`
	Rate float64 `yaml:"rate"`
}

// PeakOf returns a model's peak, or the zero value. r may be nil.
func (r *Recorded) PeakOf(model string) RecordedPeak {
	if r != nil {
		for _, p := range r.Peaks {
			if p.Model == model {
				return p
			}
		}
	}
	return RecordedPeak{}
}
