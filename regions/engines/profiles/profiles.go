// Package profiles chooses the profile of a Triton model from the model's configuration and the operator's.
package profiles

import (
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// Choose returns the profile that suits all of a model's pods, given their formats. configured may be zero. If a pod
// contradicts it, conflict says how.
func Choose(configured resume.Profile, formats []modelconfig.Format) (chosen resume.Profile, conflict string) {
	if len(formats) == 0 || configured.Name == resume.OpenAI().Name { // that one describes another port
		return configured, ""
	}
	for i, f := range formats {
		p := configured
		if p.Name == "" {
			p = derive(f)
		} else if why := contradiction(p, f); why != "" {
			p, conflict = derive(f), max(conflict, why) // whatever the order of the pods
		}
		if p.Name != "" {
			p.Counted, p.Coupled, p.OmitsPrompt = f.Counts && !p.Uncounted, !f.Decoupled, f.OmitsPrompt
		}
		if i > 0 {
			p = common(chosen, p)
		}
		chosen = p
	}
	return chosen, conflict
}

func derive(f modelconfig.Format) resume.Profile {
	p, err := resume.NewProfile(string(f.Family))
	if err != nil { // the model is not recognized
		return resume.Profile{}
	}
	p.Cumulative = f.Events == modelconfig.AllText
	p.Uncounted = f.Family == modelconfig.VLLM && !f.Counts
	return p
}

func contradiction(p resume.Profile, f modelconfig.Format) string {
	switch family := modelconfig.Family(p.Name); {
	case !f.TakesText:
		return "it has no input text_input"
	case f.Family != "" && f.Family != family:
		return "it has the inputs of " + string(f.Family)
	case f.Events == modelconfig.AllText && !p.Cumulative:
		return "its events repeat all text so far"
	case f.Events == modelconfig.NewText && p.Cumulative:
		return "its events have only new text"
	case family == modelconfig.VLLM && !f.TakesStream:
		return "it has no input stream"
	case family == modelconfig.VLLM && !f.Counts && !p.Uncounted:
		return "it does not report token counts"
	default:
		return ""
	}
}

// common returns a profile that asks only for what both a and b offer.
func common(a, b resume.Profile) resume.Profile {
	if a.Name != b.Name || a.Cumulative != b.Cumulative {
		return resume.Profile{}
	}
	a.Counted = a.Counted && b.Counted
	a.Uncounted = a.Uncounted || b.Uncounted
	a.Coupled = a.Coupled || b.Coupled
	a.OmitsPrompt = a.OmitsPrompt && b.OmitsPrompt
	return a
}
