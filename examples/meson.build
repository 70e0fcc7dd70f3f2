# One program for each file.
foreach name : ['echo-server', 'minimal-worker', 'notification-batches', 'notifications', 'queue-worker', 'worker']
        executable(name, name + '.c', link_args: quick_linker, dependencies: celadon)
endforeach
executable('compute-agent', 'compute-agent.c', 'agent/instances.c', link_args: quick_linker, dependencies: [celadon, dependency('sqlite3')])

check_output = find_program('../tools/check-output')
subdir('programming')
