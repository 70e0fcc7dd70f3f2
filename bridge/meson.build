# The bridge sees public headers only. Its files include each other as "bridge/folder/x.h"; its folder is no include directory, so
# that <yaml.h> stays libyaml's.

# The folders, from the lowest to the highest, and their files.
bridge_modules = {
        'text': 'findings json long_integers names pointer slices text typed wall_time',
        'http': 'chunks connection head server',
        'yaml': 'checks fingerprint redact report schema values yaml',
        'verdict': 'attempts retry_after said verdict',
        'api': 'address auth certificate connect follow keystone oauth2 secret signature token',
        'event': 'cloudevents condition field ids jq_program message template tokens transform',
        'flow': 'breaker lanes limit pace server slots',
        'config': 'admin_address capacity config config_auth config_body config_connect config_entry config_flow config_http config_request config_route config_source config_transport entry_path match match_index readers rivals transport_url uses verdict_config',
        'letter': 'copy letter parked',
        'request': 'answer answer_headers answer_text prepare request rpc_event target trace',
        'route': 'attempt batch broker dead_letter decide delivery fan_out fleet from_binding from_notifications from_queue from_rpc gate journal life meter needs opening order own_queue park settle source',
        'entry': 'call challenge cloudevent entry guard incoming message problem publish replies room tally webhook',
        'admin': 'admin events metrics routes samples systemd watch',
        'inspect': 'brokers explain explain_request look_entry looking management online policy replay sample setting tap traps where',
}
bridge_tests = {  # of x, x_test.c
        'text': 'json long_integers names pointer slices text typed wall_time',
        'http': 'chunks connection head',
        'yaml': 'fingerprint redact schema yaml',
        'verdict': 'retry_after said verdict',
        'api': 'address auth certificate connect follow keystone oauth2 secret signature token',
        'event': 'cloudevents condition ids jq_program message template tokens',
        'flow': 'breaker lanes limit pace server slots',
        'config': 'capacity config config_admin config_answers config_auth config_connect config_entry config_flow config_source config_transport match match_index transport_url',
        'letter': 'copy letter parked',
        'request': 'answer answer_text prepare request target trace transform',
        'route': 'attempt batch broker decide delivery fan_out gate journal meter opening order park settle source',
        'entry': 'room tally',
        'admin': 'admin systemd',
        'inspect': 'explain policy sample setting tap traps',
}

bridge_sources = files('bridge.c', 'reload.c')
foreach folder, names : bridge_modules
        foreach name : names.split()
                bridge_sources += files(folder / name + '.c')
        endforeach
endforeach
bridge_sources += custom_target('page', output: 'page.c', input: ['page/index.html', 'page/page.css', 'page/page.js'],
                                command: [find_program('../tools/embed'), '@OUTPUT@', '@INPUT@'])
bridge_include = [include_directories('..'), internal]

bridge_deps = [celadon, yaml, dependency('libpcre2-8')]
bridge_lib = static_library('bridge', bridge_sources, include_directories: bridge_include,
                            implicit_include_directories: false, dependencies: bridge_deps)
bridge = declare_dependency(link_with: bridge_lib, include_directories: bridge_include, dependencies: bridge_deps)

foreach folder, names : bridge_tests
        foreach name : names.split()
                unit_tests += files(folder / name + '_test.c')
        endforeach
endforeach

# Built above, so that it is where celadon is.
jq_worker_sources = files('jq_worker.c', 'text/long_integers.c')
