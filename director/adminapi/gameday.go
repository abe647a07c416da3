package adminapi

// GameDay is the part of a [Preflight] that tells harm to clients from traffic that only stays where it is.
type GameDay struct {
	// Overloads are proven, and CutOffs say why clients would get no response. Either prevents a game day.
	Overloads []string `json:"overloads,omitempty"`
	CutOffs   []string `json:"cut_offs,omitempty"`
	// LastCopies lists what the drained regions would go on serving.
	LastCopies []LastCopy `json:"last_copies,omitempty"`
	// ConfinedHosts lists the hosts that lead only to the drained or weighted regions. "@" is the zone's own name.
	ConfinedHosts []string `json:"confined_hosts,omitempty"`
}

// LastCopy is a model or adapter, or a version, context size, geography or host of one, that only drained regions serve.
// Name equals Model if that holds for all the model's requests.
type LastCopy struct {
	Name   string `json:"name"`
	What   string `json:"what"`  // for people, such as "the adapter legal"
	Model  string `json:"model"` // the model or adapter
	Region string `json:"region"`
}
