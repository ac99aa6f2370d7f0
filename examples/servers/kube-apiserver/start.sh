#!/bin/sh
# To test your own controller, start it here. client-go's clientcmd and controller-runtime read KUBECONFIG too.
export KUBECONFIG="$PLAYDEAD_SHARED/kubeconfig"
exec python3 kubernetes_leader.py
