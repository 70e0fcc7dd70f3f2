# SPDX-License-Identifier: Apache-2.0
"""Certificates for tests, made with the openssl command."""

import os
import subprocess

KEY = 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes'  # a key for RSA takes a hundred times longer to find


class Certificates:
    """A certificate authority, and certificates that it has signed: `ca`, `server(name)` and `client(name)`."""

    def __init__(self, folder):
        self._folder = folder
        self._made = {}
        self.ca = os.path.join(folder, 'ca.crt')
        self._ca_key = os.path.join(folder, 'ca.key')
        self._openssl('req', '-x509', '-newkey', *KEY, '-days', '2', '-subj', '/CN=Celadon test CA',
                      '-addext', 'keyUsage=critical,keyCertSign,cRLSign',  # Python 3.13 requires this extension
                      '-keyout', self._ca_key, '-out', self.ca)

    def server(self, name, days=2, age_days=0):
        """A certificate for the host `name` and no other: returns (certificate file, key file). With days=-1 it has expired.
        Its lifetime of `days` has begun `age_days` ago."""
        kind = 'expired' if days < 0 else f'aged-{age_days}-of-{days}' if age_days else 'server'
        return self._make(kind, name, days, f'subjectAltName=DNS:{name}\nextendedKeyUsage=serverAuth\n', age_days)

    def client(self, name, days=2):
        """A certificate by which a client proves that it is `name`: as server()."""
        return self._make('client' if days > 0 else 'expired-client', name, days, 'extendedKeyUsage=clientAuth\n')

    def _make(self, kind, name, days, extensions, age_days=0):
        """Each is made once: who uses it already would not like another one in its files."""
        base = os.path.join(self._folder, f'{kind}-{name}')
        if base not in self._made:
            with open(base + '.ext', 'w', encoding='utf-8') as file:
                file.write(extensions)
            self._openssl('req', '-newkey', *KEY, '-subj', f'/CN={name}',
                          '-keyout', base + '.key', '-out', base + '.csr')
            age_days = 3 if days < 0 else age_days  # openssl 3.5 makes none that has expired
            earlier = ['faketime', '-f', f'-{age_days}d'] if age_days else []
            self._openssl('x509', '-req', '-days', str(abs(days)), '-in', base + '.csr', '-CA', self.ca, '-CAkey', self._ca_key,
                          '-CAcreateserial', '-extfile', base + '.ext', '-out', base + '.crt', before=earlier)
            self._made[base] = base + '.crt', base + '.key'
        return self._made[base]

    @staticmethod
    def _openssl(*arguments, before=()):
        subprocess.run([*before, 'openssl', *arguments], check=True, capture_output=True)
