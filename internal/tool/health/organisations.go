package health

import "slices"

// protectingOrganisations is the fewest among which a group's seats can be divided so that none has more than f.
const protectingOrganisations = 4

// OrganisationAdvice says what so many organisations are too few for, or returns "".
func OrganisationAdvice(count int) string {
	switch {
	case count < protectingOrganisations:
		return "protection against one organisation needs four of them, and five to expel one"
	case count == protectingOrganisations:
		return "staying protected after expelling one organisation needs a fifth"
	}
	return ""
}

// judgesOrganisations reports whether the cluster serves, and names organisations. One company may well run all nodes.
func (r Report) judgesOrganisations() bool {
	return len(r.Organisations) > 0 && len(r.Organisations[0].Nodes) < len(r.Nodes) && r.serves()
}

func (r Report) describeOrganisations() string {
	line, advice := r.describeCompromise(ByOrganisation, r.Organisations), OrganisationAdvice(len(r.Organisations))
	if advice == "" || slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.Organisation == "" }) { // there may be more
		return line
	}
	return line + "; " + advice
}
