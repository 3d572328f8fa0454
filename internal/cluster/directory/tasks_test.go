package directory

// FillTaskQueue queues as many tasks as fit, without the cost of one command for each.
func FillTaskQueue(d *Directory, name func(i int) []byte) {
	var q taskQueue
	for i := range maxTasks {
		q.tasks = append(q.tasks, RunTask{DeleteKeyspace, name(i)})
	}
	d.put(tasksRow, &q)
}
