"""A real etcd, kube-apiserver and kube-controller-manager, and helm and kubectl pointed at them."""

import http.client
import json
import os
import secrets
import ssl
import threading

from container_network import GATEWAY, WORK, create_bridge, run, spawn
from node import eventually
from runner import TOP

CHART = TOP / "conf/helm/gomsg"
NAMESPACE = "test"
CORE = "/api/v1/namespaces/%s/" % NAMESPACE
PORT = 6443
TOKEN = secrets.token_hex(16)
CERTIFICATE, KEY = WORK / "api.crt", WORK / "api.key"
CONTROLLERS = "statefulset,serviceaccount,root-ca-cert-publisher,garbagecollector,disruption,horizontalpodautoscaling"
SERVICE_MONITOR_CRD = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: servicemonitors.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {plural: servicemonitors, kind: ServiceMonitor}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""
_thread = threading.local()


class ApiError(OSError):
    """errno is the HTTP status."""


def api(path, method="GET", body=None):
    if not hasattr(_thread, "connection"):
        context = ssl.create_default_context(cafile=CERTIFICATE)
        _thread.connection = http.client.HTTPSConnection(GATEWAY, PORT, timeout=60, context=context)
    content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": "Bearer " + TOKEN, "Content-Type": content_type}
    for may_retry in (True, False):  # the server closes idle connections
        try:
            _thread.connection.request(method, path, body and json.dumps(body), headers)
            response = _thread.connection.getresponse()
            break
        except OSError:
            _thread.connection.close()
            if not may_retry:
                raise
    if response.status >= 300:
        raise ApiError(response.status, response.read().decode())
    return json.load(response)


def kubectl(*argv, stdin=""):
    return run("kubectl", *argv, stdin=stdin)


def helm(*argv, values):
    return run("helm", *argv, CHART, "--values=-", stdin=json.dumps(values))


def write_credentials():
    request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=api -addext"
    run("openssl", *request.split(), "subjectAltName=IP:" + GATEWAY, "-keyout", KEY, "-out", CERTIFICATE)
    (WORK / "tokens.csv").write_text(TOKEN + ",admin,admin,system:masters\n")
    cluster = {"server": "https://%s:%d" % (GATEWAY, PORT), "certificate-authority": str(CERTIFICATE)}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": {"token": TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
        "current-context": "test",
    }
    (WORK / "kubeconfig").write_text(json.dumps(config))
    os.environ.update(KUBECONFIG=str(WORK / "kubeconfig"), HOME=str(WORK))


def start_control_plane():
    """Its namespace enforces the restricted Pod Security Standard."""
    create_bridge()
    write_credentials()
    spawn("etcd", "etcd", "--data-dir", WORK / "etcd", "--unsafe-no-fsync")
    options = f"""--etcd-servers=http://127.0.0.1:2379 --advertise-address={GATEWAY} --secure-port={PORT}
        --tls-cert-file={CERTIFICATE} --tls-private-key-file={KEY} --token-auth-file={WORK}/tokens.csv
        --authorization-mode=RBAC --service-account-issuer=test --service-account-key-file={CERTIFICATE}
        --service-account-signing-key-file={KEY} --service-cluster-ip-range=10.97.0.0/24"""
    spawn("kube-apiserver", "kube-apiserver", *options.split())
    metadata = {"name": NAMESPACE, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}
    eventually(lambda: api("/api/v1/namespaces", "POST", {"metadata": metadata}), 180, 1, retry=OSError)
    eventually(lambda: kubectl("get", "--raw=/readyz"), 180, 2, retry=AssertionError)
    options = f"--kubeconfig={WORK}/kubeconfig --controllers={CONTROLLERS} --leader-elect=false --secure-port=0"
    spawn("kube-controller-manager", "kube-controller-manager", *options.split(), "--root-ca-file", CERTIFICATE)
    eventually(lambda: api(CORE + "configmaps/kube-root-ca.crt"), 180, 1, retry=OSError)
    kubectl("create", "--filename=-", stdin=SERVICE_MONITOR_CRD)
