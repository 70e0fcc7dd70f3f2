# SPDX-License-Identifier: Apache-2.0
"""The manifests, as kubectl renders them and as Kubernetes' own types take them. No cluster is asked."""

import subprocess

import pytest
import yaml
from container import ROOT


def kubectl(*arguments, text=None):
    return subprocess.run(['kubectl', *arguments], cwd=ROOT, input=text, capture_output=True, text=True, check=False)


def render(folder):
    done = kubectl('kustomize', folder)
    assert done.returncode == 0, done.stderr
    return {manifest['kind']: manifest for manifest in yaml.safe_load_all(done.stdout)}


@pytest.fixture(scope='module')
def manifests():
    return render('kubernetes')


def missing(given, taken, path=''):
    """The places in `given` that are not in `taken`."""
    if isinstance(given, dict) and isinstance(taken, dict):
        return [place for key, value in given.items() for place in missing(value, taken.get(key), f'{path}/{key}')]
    if isinstance(given, list) and isinstance(taken, list) and len(given) == len(taken):
        return [place for number, value in enumerate(given) for place in missing(value, taken[number], f'{path}/{number}')]
    return [] if given == taken else [path]


def not_taken(deployment):
    """What Kubernetes' type of a Deployment does not know: kubectl reads the manifest into it, changes nothing and writes it again."""
    done = kubectl('set', 'image', '--local', '--output=yaml', '--filename=-', '*=celadon', text=yaml.safe_dump(deployment))
    assert done.returncode == 0, done.stderr
    return missing(deployment, yaml.safe_load(done.stdout))


def test_they_are_rendered_and_belong_together(manifests):
    assert set(manifests) == {'ConfigMap', 'Secret', 'Deployment', 'PodDisruptionBudget'}
    spec = manifests['Deployment']['spec']
    volumes = {volume['name']: volume for volume in spec['template']['spec']['volumes']}
    assert volumes['configuration']['configMap']['name'] == manifests['ConfigMap']['metadata']['name']
    assert volumes['secrets']['secret']['secretName'] == manifests['Secret']['metadata']['name']
    assert manifests['PodDisruptionBudget']['spec']['selector'] == spec['selector']
    assert spec['selector']['matchLabels'].items() <= spec['template']['metadata']['labels'].items()


def test_kubernetes_knows_each_field_of_the_deployment(manifests):
    image = '/spec/template/spec/containers/0/image'  # the one that is set
    assert not_taken(manifests['Deployment']) == [image]
    pod = manifests['Deployment']['spec']['template']['spec']
    pod['containers'][0]['readynessProbe'] = pod['containers'][0].pop('readinessProbe')
    assert not_taken(manifests['Deployment']) == [image, '/spec/template/spec/containers/0/readynessProbe']


def test_the_inbound_overlay_extends_the_manifests():
    if int(yaml.safe_load(kubectl('version', '--client', '--output=yaml').stdout)['clientVersion']['minor'].rstrip('+')) < 30:
        pytest.skip('the overlay needs kubectl 1.30')
    overlay = render('examples/kubernetes-inbound')
    assert {kind: manifest['metadata']['name'] for kind, manifest in overlay.items()} == dict.fromkeys([*render('kubernetes'), 'Service'], 'celadon')
    assert 'http' in yaml.safe_load(overlay['ConfigMap']['data']['bridge.yaml'])
    assert set(overlay['Secret']['data']) == {'rabbitmq', 'clients'}
    container, = overlay['Deployment']['spec']['template']['spec']['containers']
    assert {port['name'] for port in container['ports']} == {'http', 'probes'}
    assert not_taken(overlay['Deployment']) == ['/spec/template/spec/containers/0/image']


def test_the_workers_deployment_is_valid_and_finds_its_secret():
    worker = render('examples/kubernetes-worker')
    assert set(worker) == {'Secret', 'Deployment'}
    spec = worker['Deployment']['spec']
    container, = spec['template']['spec']['containers']
    assert container['image'] == 'registry.example.com/shop:VERSION'
    assert container['envFrom'] == [{'secretRef': {'name': worker['Secret']['metadata']['name']}}]
    assert spec['selector']['matchLabels'].items() <= spec['template']['metadata']['labels'].items()
    assert not_taken(worker['Deployment']) == ['/spec/template/spec/containers/0/image']
