package simulations

import "time"

// Recorded describes the fleet that a drill was exported from. Verdicts and reports use it, and simulations ignore it.
type Recorded struct {
	Fleet string `yaml:"fleet"`
	Date  string `yaml:"date"`
	// Assumptions say what the drill leaves out or simplifies.
	Assumptions []string       `yaml:"assumptions"`
	Peaks       []RecordedPeak `yaml:"peaks"`
	Uses        []RecordedUse  `yaml:"uses"`
	// LeftOut describes traffic that the export lacks. It makes a verdict unproven.
	LeftOut []string `yaml:"left_out"`
}

// RecordedUse is a model, adapter, version, context size or geography that clients have used.
type RecordedUse struct {
	// Name is for [Drill.Accept], and What for people.
	Name string `yaml:"name"`
	What string `yaml:"what"`
	// Model is the model whose pods serve it, in any of Regions.
	Model   string   `yaml:"model"`
	Regions []string `yaml:"regions"`
	// Share is its own peak, as a fraction of the model's.
	Share float64 `yaml:"share"`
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
	// Ceilings lists those of them whose slots limit how much more.
	Ceilings []RecordedCeiling `yaml:"ceilings"`
	// Guesses say why the pods may also carry less.
	Guesses []string         `yaml:"guesses"`
	Regions []RecordedRegion `yaml:"regions"`
	// TimeShares lists the regions whose pods also serve other models.
	TimeShares []RecordedShare `yaml:"time_shares"`
	// RateAtExport is the load at the time of the export.
	RateAtExport float64 `yaml:"rate_at_export"`
	// ContextTokens is the most cache that conversations have needed. A cache of unknown size has 0 tokens.
	ContextTokens float64         `yaml:"context_tokens"`
	Caches        []RecordedCache `yaml:"caches"`
	// CachedPrompt is the mean number of a prompt's tokens that were cached.
	CachedPrompt float64 `yaml:"cached_prompt"`
}

// RecordedCeiling is the factor by which a region's pods may exceed the drill's throughput.
type RecordedCeiling struct {
	Region string  `yaml:"region"`
	Factor float64 `yaml:"factor"`
}

// RecordedShare is the part of its pods' time that a model has in a region.
type RecordedShare struct {
	Region string  `yaml:"region"`
	Share  float64 `yaml:"share"`
}

// RecordedCache is the size of one pod's cache in a region.
type RecordedCache struct {
	Region string  `yaml:"region"`
	Tokens float64 `yaml:"tokens"`
	// Unproven means that Tokens is a guess, and that the cache is known to hold only Proven tokens.
	Unproven bool    `yaml:"unproven"`
	Proven   float64 `yaml:"proven"`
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
