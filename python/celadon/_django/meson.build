foreach name : ['__init__.py', 'database.py', 'enqueueing.py', 'interface.py', 'message.py',
                'options.py', 'postponing.py', 'running.py', 'starting.py']
        installed += fs.copyfile(name, install: true, install_dir: package / folder)
endforeach
