# Three Regions of three nodes each, plus the coordinator (`home`). Deploy with: kubectl apply -k .
namespace: meridian
resources: [home.yaml, us-east-1, eu-west-1, ap-southeast-2]
images: [{ name: meridian, newName: meridian, newTag: latest }] # set your registry and version
