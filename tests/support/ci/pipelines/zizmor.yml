# `$/…` names an action of the running commit. Ours must come from the checkout: that is the protected branch where a gate decides,
# and Enterprise Servers and older runners know nothing else.
rules:
  self-repository:
    disable: true
