package resume

import (
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
)

// ChooseProfile returns the profile that suits all of a model's pods, given their formats. configured is the operator's
// choice, and may be zero. If a pod contradicts it, conflict says how.
func ChooseProfile(configured Profile, formats []modelconfig.Format) (chosen Profile, conflict string) {
	if len(formats) == 0 || configured.Name == OpenAI().Name { // that one describes another port
		return configured, ""
	}
	for i, f := range formats {
		p := configured
		if p.Name == "" {
			p = deriveProfile(f)
		} else if why := contradiction(p, f); why != "" {
			p, conflict = deriveProfile(f), max(conflict, why) // whatever the order of the pods
		}
		if p.Name != "" {
			p.Counted, p.Coupled, p.OmitsPrompt = f.Counts && !p.Uncounted, !f.Decoupled, f.OmitsPrompt
		}
		if i > 0 {
			p = commonProfile(chosen, p)
		}
		chosen = p
	}
	return chosen, conflict
}

func deriveProfile(f modelconfig.Format) Profile {
	p, err := NewProfile(string(f.Family))
	if err != nil { // the model is not recognized
		return Profile{}
	}
	p.Cumulative = f.Events == modelconfig.AllText
	p.Uncounted = f.Family == modelconfig.VLLM && !f.Counts
	return p
}

func contradiction(p Profile, f modelconfig.Format) string {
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

// commonProfile returns a profile that asks only for what both a and b offer.
func commonProfile(a, b Profile) Profile {
	if a.Name != b.Name || a.Cumulative != b.Cumulative {
		return Profile{}
	}
	a.Counted = a.Counted && b.Counted
	a.Uncounted = a.Uncounted || b.Uncounted
	a.Coupled = a.Coupled || b.Coupled
	a.OmitsPrompt = a.OmitsPrompt && b.OmitsPrompt
	return a
}
