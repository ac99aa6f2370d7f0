#!/bin/sh
# To test your own election, replace the `case` with the command that starts it.
rm -f "$PLAYDEAD_WORK/leader.pid"
# client-go's clientcmd and controller-runtime read this variable too.
export KUBECONFIG="$PLAYDEAD_SHARED/kubeconfig"
case ${CLIENT:-kubernetes-python} in
  kubernetes-python) exec python3 kubernetes_leader.py ;;
  client-go) exec client-go-leader ;;
  *) echo "unknown CLIENT: $CLIENT" >&2; exit 2 ;;
esac
