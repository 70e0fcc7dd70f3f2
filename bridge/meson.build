# The bridge uses the library's public headers, and the private headers that tools/layers.txt allows. Its files include each other as
# "bridge/folder/x.h". Its folder is not an include directory, so that <yaml.h> stays libyaml's.

bridge_sources = files('bridge.c', 'reload.c')

# Each folder adds its files to bridge_sources and unit_tests. The folders go from the lowest layer to the highest.
foreach folder : ['text', 'http', 'yaml', 'verdict', 'api', 'event', 'flow', 'config', 'letter', 'request', 'tracing', 'route', 'fleet',
                  'inbound', 'admin', 'inspect']
        subdir(folder)
endforeach
bridge_sources += custom_target('page', output: 'page.c', input: ['page/index.html', 'page/page.css', 'page/page.js'],
                                command: [find_program('../tools/embed'), '@OUTPUT@', '@INPUT@'])
bridge_include = [include_directories('..'), internal]

bridge_deps = [celadon, yaml, dependency('libpcre2-8')]
bridge_lib = static_library('bridge', bridge_sources, include_directories: bridge_include,
                            implicit_include_directories: false, dependencies: bridge_deps)
bridge = declare_dependency(link_with: bridge_lib, include_directories: bridge_include, dependencies: bridge_deps)

# Built above, so that it is where celadon is.
jq_worker_sources = files('jq_worker.c', 'text/long_integers.c')
