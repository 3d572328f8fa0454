package governed

import (
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

// addedIn6 begins with a workload for each feature of the version, under the feature's name.
var addedIn6 = []w.Workload{
	{Name: "ManySessions", Run: manySessions},
	{Name: "AdmissionReports", Run: admissionReports},
	{Name: "ManyClients", Run: manyClients},
	{Name: "InheritedPlacement", Run: inheritedPlacement},
	{Name: "DurableRecovery", Run: durableRecovery},
	{Name: "Convictions", Run: convictions},
	{Name: "Events", Run: eventReads},
	{Name: "ZoneOutages", Run: zoneOutages},
	{Name: "MachineVersions", Run: machineVersions},

	{Name: "SessionResults", Run: sessionResults},
	{Name: "LesserLies", Run: lesserLies},
	{Name: "AllowedRotations", Run: allowedRotations},
	{Name: "ServiceCalls", Run: serviceCalls},
	{Name: "UpgradeFrom5", Run: func(t *w.Transcript) { upgradeFrom(t, withPolicy(protocol.V5)) }},
}

// Version6 returns protocol version 6 and its workloads, which include those of version 5.
func Version6() (w.Version, []w.Workload) {
	_, earlier := Version5()
	return withPolicy(protocol.V6), append(earlier, addedIn6...)
}
